// Authorizes writes to a ResourceClaim's status: the scheduler sets the allocation, and each driver
// the status of its own devices (KEP-5018, "resourceclaims/binding" and "/driver").
#pragma once

#include "authz/authorizer.hpp"
#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::apiserver {

// Fails with invalid, naming the field that the caller may not change. Unrelated requests pass.
Result<void> admit_claim_status(AccessChecks& checks, const registry::AdmissionRequest& request);

}  // namespace skiff::apiserver
