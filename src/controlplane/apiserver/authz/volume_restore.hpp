// Who may start a local-path volume with the retained data of a deleted one.
#pragma once

#include "skiff/controlplane/apiserver/extensions.hpp"

namespace skiff::apiserver {

// A PermissionRule: a PersistentVolumeClaim may newly ask for a deleted volume's data only if the
// user may read the history of that volume. The node knows the volume's namespace only by name,
// which may be reused. The rule is in the core because the kubelet restores the data.
std::vector<RequiredPermission> volume_restore_permissions(
    const registry::AdmissionRequest& request);

}  // namespace skiff::apiserver
