// Container log files, in the layout that log collectors expect:
//
//   /var/log/pods/NAMESPACE_POD_UID/CONTAINER/ATTEMPT.log
//   /var/log/containers/POD_NAMESPACE_CONTAINER-ID.log    a symlink to that file
//   ROOT/pod-logs/NAMESPACE_POD_UID                       a symlink to the pod's directory
//
// Several kubelets may share /var/log, so the last symlink records which directories this one may
// remove. All functions block.
#pragma once

#include <string>

#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

// Creates the pod's log directory. `name` is log_directory_name().
Result<void> create_pod_logs(const Options& options, const std::string& name);
Result<void> link_container_log(const Options& options, const runtime::SandboxConfig& pod,
                                const runtime::ContainerStatus& container);
// Removes a container's log, its rotated files and its symlink.
void remove_container_log(const Options& options, const runtime::ContainerStatus& container);

}  // namespace skiff::kubelet
