// Selects the default StorageClass or IngressClass. Pure functions.
#pragma once

#include <algorithm>
#include <span>

#include "skiff/api/helpers/views.hpp"

namespace skiff::api {

inline constexpr std::string_view kDefaultStorageClassAnnotations[] = {
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class"};
inline constexpr std::string_view kDefaultIngressClassAnnotations[] = {
    "ingressclass.kubernetes.io/is-default-class"};

// Whether one of `annotations` is "true".
inline bool is_default_class(metav1::ObjectMeta metadata,
                             std::span<const std::string_view> annotations) {
  return std::ranges::any_of(
      annotations, [&](std::string_view key) { return metadata.annotations()[key] == "true"; });
}

// Returns the name of the newest of `classes` on which one of `annotations` is "true", or "". Of
// equally new ones, the first wins. `classes` is a range of Ptr<T>.
template <class Classes>
std::string default_class(const Classes& classes, std::span<const std::string_view> annotations) {
  std::string chosen, latest;
  for (const auto& object : classes) {
    const metav1::ObjectMeta metadata = object->metadata();
    if (!is_default_class(metadata, annotations)) continue;
    if (!chosen.empty() && metadata.creation_timestamp() <= latest) continue;
    chosen = metadata.name();
    latest = metadata.creation_timestamp();
  }
  return chosen;
}

// False if the PVC names a class, even the empty one.
inline bool takes_default_class(corev1::PersistentVolumeClaim claim) {
  return !claim.spec().has_storage_class_name() &&
         !claim.annotations().contains("volume.beta.kubernetes.io/storage-class");
}

}  // namespace skiff::api
