// Who may write what into the status of a claim for devices: its scheduler says which devices it
// has, each driver speaks of its own (KEP-5018, "resourceclaims/binding" and "/driver").
#pragma once

#include "authz/authorizer.hpp"
#include "skiff/registry/admission.hpp"

namespace skiff::apiserver {

// invalid, with the field that the caller may not change. Other requests are fine.
Result<void> permit_claim_status(AccessChecks& checks, const registry::AdmissionRequest& request);

}  // namespace skiff::apiserver
