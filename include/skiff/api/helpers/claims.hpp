// The names of the claims that a pod uses, in the pod's namespace. Pure functions.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "skiff/api/helpers/by_name.hpp"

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

// The names of the ResourceClaims of a pod's entries in spec.resourceClaims. Not thread-safe.
class ResourceClaimNames {
 public:
  explicit ResourceClaimNames(corev1::Pod pod)
      : statuses_(pod.status().resource_claim_statuses()) {}

  // "" until the claim has been generated from its template, and nullopt if none is needed.
  std::optional<std::string> of(corev1::PodResourceClaim entry) const {
    if (entry.has_resource_claim_name()) return entry.resource_claim_name();
    const corev1::PodResourceClaimStatus status = statuses_[entry.name()];
    if (status.is_set() && !status.has_resource_claim_name()) return std::nullopt;
    return status.resource_claim_name();
  }

 private:
  ByName<corev1::PodResourceClaimStatus> statuses_;
};

}  // namespace skiff::api
