// The names of the claims that a pod uses, in the pod's namespace. Pure functions.
#pragma once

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

}  // namespace skiff::api
