// Selects the PersistentVolume for a PVC and computes the updates to both ("Persistent Volumes" in
// the Kubernetes documentation). Pure functions.
#pragma once

#include <optional>
#include <span>
#include <string>

#include "objects.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/api/volume_match.hpp"
#include "skiff/api/wellknown/local_path.hpp"

namespace skiff::controllers {

using Pv = corev1::PersistentVolume;
using Pvc = corev1::PersistentVolumeClaim;
using api::bound_volume, api::claim_key, api::prebound_to;
using api::kBindCompleted, api::kBoundByController, api::kSelectedNode;

// The provisioner that is built in: a directory on the node where the first pod runs.
inline constexpr const char* kLocalPath = "skiff.io/local-path";
// Label of its volumes, by which the node finds those it has to remove; and their finalizer.
inline constexpr const char* kLocalNode = wellknown::local_path::kNode;
inline constexpr const char* kLocalFinalizer = "skiff.io/local-path";
// The Node annotation that names the parent directory of these volumes.
inline constexpr const char* kLocalDirectory = "skiff.io/local-path";
// The parameter of a StorageClass that chooses another one.
inline constexpr const char* kNodePath = "nodePath";

inline constexpr const char* kProvisioner = "volume.kubernetes.io/storage-provisioner";
inline constexpr const char* kProvisionedBy = "pv.kubernetes.io/provisioned-by";

// Whether the PVC names another volume than this one.
bool has_other_volume(Pvc claim, Pv volume);

// Of the PVs that satisfy the PVC, returns one that is pre-bound to it, else the smallest available
// one, else null. Pre-bound PVs must come first in `volumes`. Few access modes count before size.
Ptr<Pv> best_volume(Pvc claim, std::span<const Ptr<Pv>> volumes);

// The PVC with its half of the binding, and its status once it has this volume.
Document<Pvc> bound_claim(Pvc claim, const std::string& volume);
Document<corev1::PersistentVolumeClaimStatus> bound_status(Pvc claim, Pv volume);

// Builds a local-path PV on `node` for the PVC. Fails with unavailable if the node does not
// advertise the directory. See Options::shared_storage_label for `shared_label`.
Result<Document<Pv>> local_volume(Pvc claim, api::storagev1::StorageClass storage_class,
                                  corev1::Node node,
                                  const std::optional<std::string>& shared_label);

}  // namespace skiff::controllers
