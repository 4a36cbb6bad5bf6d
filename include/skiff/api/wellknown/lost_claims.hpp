// Annotations with which a node tells the local-path provisioner whose data it still has after a
// restore or a salvage; see kStateRestored.
#pragma once

namespace skiff::wellknown {

// The value of kStateRestored for which kLostClaims was determined.
inline constexpr const char* kRestoreChecked = "skiff.io/restore-checked";

// Comma-separated NAMESPACE/NAME: claims whose directory the node has, without a PersistentVolume.
inline constexpr const char* kLostClaims = "skiff.io/lost-claims";

}  // namespace skiff::wellknown
