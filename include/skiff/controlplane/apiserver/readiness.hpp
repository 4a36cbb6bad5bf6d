// The store check that determines whether a server is ready.
#pragma once

#include "skiff/lib/base/clock.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::apiserver {

// As kube-apiserver's --etcd-readycheck-timeout.
inline constexpr Duration kReadyCheckTimeout = std::chrono::seconds(2);

// Succeeds if `store` can serve a linearizable read within kReadyCheckTimeout, and its last write
// did not fail. Does not wait on a single server. Call on the event loop; both arguments outlive
// the task.
Task<Result<void>> check_consistent_read(Clock* clock, store::Store* store);

}  // namespace skiff::apiserver
