// The names of the claims that a pod uses, in the pod's namespace. Pure functions.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "skiff/api/views/core.hpp"

namespace skiff::api {

// The PersistentVolumeClaim that `volume` mounts, or "". For a generic ephemeral volume (KEP-1698),
// the pod may use a PVC of that name only if it is the PVC's controller.
inline std::string pvc_name(corev1::Pod pod, corev1::Volume volume) {
  if (volume.has_ephemeral()) return pod.name() + "-" + volume.name();
  return volume.persistent_volume_claim().claim_name();
}

inline std::vector<std::string> pvc_names(corev1::Pod pod) {
  std::vector<std::string> names;
  for (const corev1::Volume volume : pod.spec().volumes()) {
    if (std::string name = pvc_name(pod, volume); !name.empty()) names.push_back(std::move(name));
  }
  return names;
}

// The name of the ResourceClaim of an entry of spec.resourceClaims: "" until it has been generated
// from its template, and nullopt if none is needed.
inline std::optional<std::string> resource_claim_name(corev1::Pod pod,
                                                      corev1::PodResourceClaim entry) {
  if (entry.has_resource_claim_name()) return entry.resource_claim_name();
  for (const auto status : pod.status().resource_claim_statuses()) {
    if (status.name() != entry.name()) continue;
    if (!status.has_resource_claim_name()) return std::nullopt;
    return status.resource_claim_name();
  }
  return "";
}

}  // namespace skiff::api
