// Stops the pods when the host shuts down (KEP-2000).
#pragma once

#include "pod/context.hpp"

namespace skiff::kubelet {

// Critical pods are stopped after the grace period of the other pods. `ctx` outlives the task.
Task<void> shut_down_pods(const Context* ctx);

}  // namespace skiff::kubelet
