// The Kubernetes release of a cluster. It is stored with the cluster's state, and changes only when
// a server starts with another --emulated-version. See docs/guides/kubernetes-versions.md.
#pragma once

#include "skiff/api/version.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/program/daemon/options.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::membership {

// Emulates the release of --emulated-version, if it is set, so that other servers learn this one's
// version from the start. Changes nothing in the cluster.
Result<void> assume_release(const daemon::ServerOptions& options);

// Makes this process emulate the cluster's release with the gates of `options`, after moving the
// cluster to the release of --emulated-version if that differs. Call on the event loop, before the
// registry is created. Only a move, or a new cluster, waits for a quorum. A move that is refused
// fails with conflict, lists what prevents it, and changes nothing.
Task<Result<void>> select_release(Env env, store::Store* store,
                                  const daemon::ServerOptions* options);

// The item that records a cluster's release, for code that fills a store without a server.
store::ItemPtr release_item(api::Release release, store::Revision revision);

}  // namespace skiff::membership
