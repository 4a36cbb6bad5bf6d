// Matches PersistentVolumes (PVs) to PersistentVolumeClaims (PVCs), ignoring topology ("Persistent
// Volumes" in the Kubernetes documentation). Pure functions.
#pragma once

#include <string>

#include "skiff/api/quantity.hpp"
#include "skiff/api/views/core.hpp"

namespace skiff::api {

// Returns the StorageClass name of a PVC or PV; "" for none.
std::string storage_class_of(corev1::PersistentVolumeClaim claim);
std::string storage_class_of(corev1::PersistentVolume volume);

// Returns `storage` from a ResourceList, such as a PV's capacity or a PVC's requests.
Quantity storage_size(MapView<Value> resources);

// Whether the PV has the size, volume mode, access modes and VolumeAttributesClass of the PVC.
bool volume_satisfies_claim(corev1::PersistentVolume volume, corev1::PersistentVolumeClaim claim);
// Whether it also has the StorageClass and labels, as a PV must that is not reserved for the PVC.
bool volume_matches_claim(corev1::PersistentVolume volume, corev1::PersistentVolumeClaim claim);

}  // namespace skiff::api
