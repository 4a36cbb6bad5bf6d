// Names that the local-path provisioner, the kubelet and `skiff undo` share.
#pragma once

namespace skiff::api::local_path {

// The provisioner's name, and the finalizer that a volume's node removes.
inline constexpr const char* kProvisioner = "skiff.io/local-path";
// Annotation of a PVC, copied to its PersistentVolume: the deleted volume of the same namespace
// whose retained data the new volume starts with.
inline constexpr const char* kRestoreFrom = "skiff.io/restore-from-volume";
// Annotation of a PersistentVolume whose data is not retained after deletion.
inline constexpr const char* kEphemeral = "skiff.io/ephemeral";

}  // namespace skiff::api::local_path
