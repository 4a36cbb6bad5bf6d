// Permissions for writes that make a privileged component act on the writer's behalf.
#pragma once

#include "authz/authorizer.hpp"
#include "skiff/apiserver/access_rules.hpp"
#include "skiff/registry/admission.hpp"

namespace skiff::apiserver {

// Both require request.object and a user, and fail with Code::forbidden.

// A PersistentVolumeClaim may newly ask for a deleted volume's data only if the user may read the
// history of that volume. The node knows the volume's namespace only by name, which may be reused.
Result<void> admit_volume_restore(AccessChecks& checks, const registry::AdmissionRequest& request);

// The user must have the permissions that `rule` lists for the object's namespace.
Result<void> admit_delegation(AccessChecks& checks, const registry::AdmissionRequest& request,
                              const DelegationRule& rule);

}  // namespace skiff::apiserver
