#pragma once

#include "common/api_types.hpp"
#include "skiff/lib/linux/kernel.hpp"

namespace skiff::kubelet {

// Whether the mounts below a read-only volume mount are read-only too, on this node (KEP-3857).
inline bool is_recursively_read_only(corev1::VolumeMount mount) {
  using Mode = corev1::RecursiveReadOnlyMode;
  return mount.recursive_read_only() == Mode::kEnabled ||
         (mount.recursive_read_only() == Mode::kIfPossible && sys::supports_recursive_read_only());
}

}  // namespace skiff::kubelet
