// Admission of CertificateSigningRequests (CSRs) for node certificates. It cannot be disabled, and
// so also protects clusters whose approver is an external kube-controller-manager.
#pragma once

#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::apiserver {

// Whether `request` creates or approves a CSR, and so must pass admit_node_certificate().
bool creates_or_approves_csr(const registry::AdmissionRequest& request);

// Binds the node's name to the requested key, or checks the names of a serving certificate.
// `own_node` is this server's node name. The arguments outlive the call.
Task<Result<void>> admit_node_certificate(registry::Registry* registry, const std::string* own_node,
                                          const registry::AdmissionRequest* request);

}  // namespace skiff::apiserver
