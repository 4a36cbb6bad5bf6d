// Permissions for writes that make a privileged component act on the writer's behalf.
#pragma once

#include "authz/authorizer.hpp"
#include "skiff/registry/admission.hpp"

namespace skiff::apiserver {

// Both require request.object and a user, and fail with Code::forbidden.

// A PersistentVolumeClaim may newly ask for a deleted volume's data only if the user may read the
// history of that volume. The node knows the volume's namespace only by name, which may be reused.
Result<void> admit_volume_restore(AccessChecks& checks, const registry::AdmissionRequest& request);

// Whoever writes a HelmChart or a HelmChartConfig must be allowed to do what the Helm controller
// then does: create a Job and, in kube-system, bind its ServiceAccount to cluster-admin.
Result<void> admit_helm_chart(AccessChecks& checks, const registry::AdmissionRequest& request);

}  // namespace skiff::apiserver
