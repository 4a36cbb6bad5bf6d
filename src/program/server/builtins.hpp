// Makes the objects of the built-in add-ons match --disable and --cluster-dns.
#pragma once

#include "skiff/api/client/typed_informer.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/program/daemon/node_options.hpp"

namespace skiff::server {

// Removes what disabled add-ons have written, and recreates the default StorageClass. Leaves other
// programs' objects alone. Retries until it succeeds; run it whenever a server becomes the leader.
// `client` has full permissions. Both pointees outlive the task.
Task<void> sync_builtins(Env env, client::Client* client, const daemon::NodeOptions* options);
// The same, and again whenever local-path-provisioner's class, which replaces the built-in one, is
// deleted. Runs until cancelled.
Task<void> maintain_builtins(Env env, client::Client* client, client::InformerFactory* informers,
                             const daemon::NodeOptions* options);

}  // namespace skiff::server
