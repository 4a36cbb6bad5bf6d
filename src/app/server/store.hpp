// Opens a server's store with the configured log backend.
#pragma once

#include <memory>

#include "cluster/raft_membership.hpp"
#include "options/options.hpp"
#include "skiff/etcd/etcd.hpp"
#include "skiff/store/store.hpp"

namespace skiff::app {

// The settings of an external etcd: reads the files they name. `cluster`: Identity::cluster_id, or
// "" where that is not known yet. Blocking. Fails with one line for the user.
Result<etcd::EtcdOptions> etcd_options(const ServerOptions& options, std::string cluster);

// Opens the store selected by --datastore. `cluster` is set only for Raft, and `etcd` only for
// etcd.
Task<Result<std::unique_ptr<store::Store>>> open_store(Env env, ServerOptions options,
                                                       std::shared_ptr<const store::Sealer> sealer,
                                                       ServerGroup* cluster,
                                                       etcd::EtcdOptions etcd);

}  // namespace skiff::app
