// The Kubernetes release of a cluster. It is stored with the cluster's state, and changes only when
// a server starts with another --emulated-version. See docs/guides/kubernetes-versions.md.
#pragma once

#include "skiff/api/emulation.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::membership {

struct ReleaseOptions {
  std::optional<api::Release> release;  // empty: the cluster's
  api::GateSettings gates;

  void add_flags(cmdutil::Flags& flags);
  // Without `release`, each gate must suit some release; select_release() checks the cluster's.
  Result<void> check() const;
  std::string gates_text() const;  // "NAME=BOOL,...", sorted
};

// Emulates the release of --emulated-version, if it is set, so that other servers learn this one's
// version from the start. Changes nothing in the cluster.
Result<void> assume_release(const ReleaseOptions& options);

// Makes this process emulate the cluster's release with the gates of `options`, after moving the
// cluster to the release of --emulated-version if that differs. Call on the event loop, before the
// registry is created. Only a move, or a new cluster, waits for a quorum. A move that is refused
// fails with conflict, lists what prevents it, and changes nothing.
Task<Result<void>> select_release(Env env, store::Store* store, std::string server_name,
                                  ReleaseOptions options);

// The item that records a cluster's release, for code that fills a store without a server.
store::ItemPtr release_item(api::Release release, store::Revision revision);

}  // namespace skiff::membership
