// The files in a pod's directory that are mounted into its containers: /etc/hosts and the
// termination messages. All functions block.
#pragma once

#include <string>
#include <vector>

#include "common/pod.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {

// Writes the files that this instance of the container needs, and returns their mounts.
Result<std::vector<runtime::Mount>> write_container_files(const std::string& pod_directory,
                                                          corev1::Pod pod,
                                                          corev1::Container container, int attempt,
                                                          const std::vector<std::string>& pod_ips,
                                                          const std::string& cluster_domain);

// The last 4 KiB that the instance wrote to its terminationMessagePath; "" if there is no file.
std::string read_termination_message(const std::string& pod_directory,
                                     const runtime::ContainerStatus& instance);
void remove_termination_message(const std::string& pod_directory,
                                const runtime::ContainerStatus& instance);

}  // namespace skiff::kubelet
