// Container lifecycle hooks (postStart, preStop).
#pragma once

#include <string>

#include "pod/managed_pod.hpp"

namespace skiff::kubelet {

// Runs `hook` for the instance `id` of `container`. `address` is the pod's, and a `timeout` of zero
// means none. The views must outlive the task.
Task<Result<void>> run_hook(ManagedPod* pod, corev1::Container container,
                            corev1::LifecycleHandler hook, std::string id, std::string address,
                            Duration timeout);

}  // namespace skiff::kubelet
