// Names that the local-path provisioner, the kubelet and `skiff undo` share.
#pragma once

namespace skiff::wellknown::local_path {

// The provisioner's name, and the finalizer that a volume's node removes.
inline constexpr const char* kProvisioner = "skiff.io/local-path";
// Classes of local-path-provisioner are served too, unless it is installed.
inline constexpr const char* kRancherProvisioner = "rancher.io/local-path";
// Annotation of a Node: the comma-separated directories that a class may name as its nodePath.
inline constexpr const char* kNodePaths = "skiff.io/local-paths";
// Label of a PersistentVolume: the node whose storage directory holds it.
inline constexpr const char* kNode = "skiff.io/node";
// Annotation of a PersistentVolume that several nodes can use: they share a disk.
// Its node creates the directory without waiting for a pod.
inline constexpr const char* kShared = "skiff.io/shared";
// Annotation of a PVC, copied to its PersistentVolume: the deleted volume of the same namespace
// whose retained data the new volume starts with.
inline constexpr const char* kRestoreFrom = "skiff.io/restore-from-volume";
// Annotation of a PersistentVolume whose data is not retained after deletion.
inline constexpr const char* kEphemeral = "skiff.io/ephemeral";
// Annotation of a PersistentVolume that has no directory. A node creates an empty one only for
// kUnused, which the provisioner sets and the node removes before the first pod starts. The node
// sets kMissing while the directory of a volume that was used is not there.
inline constexpr const char* kDirectory = "skiff.io/directory";
inline constexpr const char* kUnused = "unused";
inline constexpr const char* kMissing = "missing";
// Condition of a PVC whose volume is kMissing.
inline constexpr const char* kDataMissing = "DataMissing";

}  // namespace skiff::wellknown::local_path
