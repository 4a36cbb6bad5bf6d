// Matches PersistentVolumes (PVs) to PersistentVolumeClaims (PVCs), ignoring topology ("Persistent
// Volumes" in the Kubernetes documentation). Pure functions.
#pragma once

#include <string>

#include "skiff/api/quantity.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {

// Returns the StorageClass name of a PVC or PV; "" for none.
std::string storage_class_of(const Value& object);

// Returns `storage` from a ResourceList, such as a PV's capacity or a PVC's requests.
Quantity storage_size(const Value& resources);

// Returns true if the PV, assuming it is available, satisfies the PVC.
bool volume_matches_claim(const Value& volume, const Value& claim);

}  // namespace skiff::api
