// Translates a pod spec into runtime configuration.
#pragma once

#include <string>
#include <vector>

#include "pod/environment.hpp"
#include "pod/pod.hpp"
#include "skiff/kubelet/kubelet.hpp"
#include "skiff/runtime/runtime.hpp"

namespace skiff::kubelet {

// Everything but its DNS settings (dns.hpp). invalid when the pod's host name would be longer
// than the kernel takes.
Result<runtime::SandboxConfig> sandbox_config(const Value& pod, const Options& options,
                                              std::uint32_t attempt);

// Everything but image, environment, mounts and log path. invalid for settings that contradict the
// image, such as runAsNonRoot with an image that runs as root: the container waits with
// CreateContainerConfigError.
Result<runtime::ContainerConfig> container_config(const Value& pod, const Value& container,
                                                  const runtime::Image& image,
                                                  const Environment& environment);

// NAMESPACE_NAME_UID, below the log directory.
std::string log_directory_name(const Value& pod);
// "NAME/ATTEMPT.log", relative to that directory.
std::string container_log_name(const std::string& container, int attempt);

}  // namespace skiff::kubelet
