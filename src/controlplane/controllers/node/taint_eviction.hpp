// The eviction of a pod, shared by the controllers for node taints and device taints.
#pragma once

#include "controller.hpp"
#include "objects.hpp"

namespace skiff::controllers {

// Sets the pod's DisruptionTarget condition and deletes it. Succeeds if the pod is gone, and fails
// with Code::conflict if it has changed. `reason` and `message` must outlive the task.
Task<Result<Outcome>> evict_tainted_pod(CachedResource<corev1::Pod> pods, Ptr<corev1::Pod> pod,
                                        const char* reason, const char* message, WallTime now);

}  // namespace skiff::controllers
