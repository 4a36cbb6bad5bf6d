// Generic ephemeral volumes (KEP-1698): each gets a PersistentVolumeClaim (PVC) owned by its pod,
// from any StorageClass.
#pragma once

#include "controller.hpp"
#include "objects.hpp"

namespace skiff::controllers {

// Whether the pod has finished, or is being deleted and has no running container.
bool needs_no_volumes(corev1::Pod pod);
// The PVCs that a pod mounts, as "NAMESPACE/NAME", for an index of pods.
inline constexpr const char* kPodsByPvc = "PVC";
std::vector<std::string> pvc_keys(corev1::Pod pod);
// Whether the pod mounts this PVC of its namespace. That of an ephemeral volume must be its own.
bool mounts_pvc(corev1::Pod pod, corev1::PersistentVolumeClaim claim);

}  // namespace skiff::controllers
