// Selects the PersistentVolume for a PVC and computes the updates to both ("Persistent Volumes" in
// the Kubernetes documentation). Pure functions.
#pragma once

#include <optional>
#include <span>
#include <string>

#include "objects.hpp"

namespace skiff::controllers {

// The provisioner that is built in: a directory on the node where the first pod runs.
inline constexpr const char* kLocalPath = "skiff.io/local-path";
// Label of its volumes, by which the node finds those it has to remove; and their finalizer.
inline constexpr const char* kLocalNode = "skiff.io/node";
inline constexpr const char* kLocalFinalizer = "skiff.io/local-path";
// Annotation of a Node: the directory for them.
inline constexpr const char* kLocalDirectory = "skiff.io/local-path";

inline constexpr const char* kSelectedNode = "volume.kubernetes.io/selected-node";
inline constexpr const char* kProvisioner = "volume.kubernetes.io/storage-provisioner";
inline constexpr const char* kBindCompleted = "pv.kubernetes.io/bind-completed";
inline constexpr const char* kBoundByController = "pv.kubernetes.io/bound-by-controller";
inline constexpr const char* kProvisionedBy = "pv.kubernetes.io/provisioned-by";

// Returns true if the PV is pre-bound to this PVC by name and, if set, UID.
bool prebound_to(const Value& volume, const api::Object& claim);

// Whether the volume can be used on this node.
bool reaches(const Value& volume, const api::Object& node);

// Returns a PV pre-bound to the PVC, else the smallest available one that satisfies it, else null.
// Pre-bound PVs must come first in `volumes`. `node` is the pod's node, or null to ignore topology.
ObjectPtr best_volume(const api::Object& claim, std::span<const ObjectPtr> volumes,
                      const api::Object* node);

// The volume's document bound to the claim; the claim's bound to the volume.
Value bound_volume(const api::Object& volume, const api::Object& claim);
Value bound_claim(const api::Object& claim, const std::string& volume);
// status of a claim that has this volume.
Value bound_status(const api::Object& claim, const api::Object& volume);

// Builds a local-path PV on `node` for the PVC. Fails with unavailable if the node advertises no
// directory.
Result<Value> local_volume(const api::Object& claim, const api::Object& storage_class,
                           const api::Object& node);

}  // namespace skiff::controllers
