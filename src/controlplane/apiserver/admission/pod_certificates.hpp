// Admission of ClusterTrustBundles (KEP-3257) and PodCertificateRequests (KEP-4317): the signer's
// permission, and the validation of their keys and certificates. It cannot be disabled.
#pragma once

#include "skiff/controlplane/registry/admission.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::apiserver {

class AccessChecks;

// Signers may be allowed one by one or by domain ("example.com/*").
bool may_use_signer(AccessChecks& checks, const registry::User& user, std::string_view verb,
                    const std::string& signer);

// Admits all requests for other kinds.
Result<void> admit_pod_certificates(const Clock& clock, AccessChecks& checks,
                                    const registry::AdmissionRequest& request);

}  // namespace skiff::apiserver
