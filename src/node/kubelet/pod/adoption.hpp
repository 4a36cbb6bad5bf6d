// Finds the pods of the sandboxes that an earlier kubelet has left.
#pragma once

#include <functional>

#include "pod/worker.hpp"

namespace skiff::kubelet {

// Gives each sandbox whose pod UID is `selected` to the worker of its pod. Returns the IDs of those
// whose pod is not among `pods`.
std::vector<std::string> assign_sandboxes(
    runtime::Runtime& runtime, const std::vector<PodPtr>& pods,
    const std::function<bool(const std::string& uid)>& selected,
    const std::function<PodWorker&(const PodPtr&)>& worker_of);

// The UIDs of the pods that have a sandbox, files or prepared claims on this node. `context`
// outlives the task.
Task<std::set<std::string>> pods_with_leftovers(Context* context);

}  // namespace skiff::kubelet
