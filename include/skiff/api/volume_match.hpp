// Matches PersistentVolumes (PVs) to PersistentVolumeClaims (PVCs), ignoring topology ("Persistent
// Volumes" in the Kubernetes documentation). Pure functions.
#pragma once

#include <string>

#include "skiff/api/editor.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/views/core.hpp"

namespace skiff::api {

// The annotations by which the scheduler, the binder and provisioners work together.
inline constexpr const char* kSelectedNode = "volume.kubernetes.io/selected-node";
inline constexpr const char* kBindCompleted = "pv.kubernetes.io/bind-completed";
inline constexpr const char* kBoundByController = "pv.kubernetes.io/bound-by-controller";

// Returns the StorageClass name of a PVC or PV; "" for none.
std::string storage_class_of(corev1::PersistentVolumeClaim claim);
std::string storage_class_of(corev1::PersistentVolume volume);

// As kubectl prints them: "RWO,ROX".
std::string access_modes_text(ListView<corev1::PersistentVolumeAccessMode> modes);

// Returns `storage` from a ResourceList, such as a PV's capacity or a PVC's requests.
Quantity storage_size(MapView<Value> resources);

// The key of the PVC that the PV names; empty if it names none.
NamespacedName claim_key(corev1::PersistentVolume volume);
// Whether the PV is reserved for this PVC by name and, if set, UID.
bool prebound_to(corev1::PersistentVolume volume, corev1::PersistentVolumeClaim claim);
// The PV with its half of the binding.
Document<corev1::PersistentVolume> bound_volume(corev1::PersistentVolume volume,
                                                corev1::PersistentVolumeClaim claim);

// What the PV lacks for the PVC, or "". The StorageClass of a reserved PV does not matter.
std::string_view volume_mismatch(corev1::PersistentVolume volume,
                                 corev1::PersistentVolumeClaim claim);
// Whether a PVC that names no volume may have this one: it lacks nothing, is not being deleted,
// and is either reserved for the PVC, or unreserved and selected by it.
bool volume_matches_claim(corev1::PersistentVolume volume, corev1::PersistentVolumeClaim claim);

}  // namespace skiff::api
