// Translates a pod spec into runtime configuration.
#pragma once

#include <string>

#include "common/api_types.hpp"
#include "skiff/lib/linux/kernel.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "skiff/node/runtime/runtime.hpp"
#include "spec/environment.hpp"

namespace skiff::kubelet {

// Everything but the DNS settings (dns.hpp) and the runtime handler. Code::invalid if the hostname
// is longer than the kernel allows.
Result<runtime::SandboxConfig> sandbox_config(corev1::Pod pod, const Options& options,
                                              std::uint32_t attempt);

// Everything but mounts, devices, attempt and log settings. Code::invalid for settings that
// contradict the image, such as runAsNonRoot with an image that runs as root: the container waits
// with CreateContainerConfigError.
Result<runtime::ContainerConfig> container_config(corev1::Pod pod, corev1::Container container,
                                                  const runtime::Image& image,
                                                  const Environment& environment,
                                                  const Options& options);

// "docker.io/library/nginx:latest" for "nginx". An invalid name is unchanged.
std::string qualified_image(const std::string& name, const std::string& default_registry);

// NAMESPACE_NAME_UID, below the log directory.
std::string log_directory_name(corev1::Pod pod);
// "NAME/ATTEMPT.log", relative to that directory.
std::string container_log_name(const std::string& container, int attempt);

// Whether the mounts below a read-only volume mount are read-only too, on this node (KEP-3857).
inline bool is_recursively_read_only(corev1::VolumeMount mount) {
  using Mode = corev1::RecursiveReadOnlyMode;
  return mount.recursive_read_only() == Mode::kEnabled ||
         (mount.recursive_read_only() == Mode::kIfPossible && sys::supports_recursive_read_only());
}

}  // namespace skiff::kubelet
