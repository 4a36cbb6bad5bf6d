// The pure part of the CertificateSigningRequest (CSR) controllers.
//
// Signers and their rules: "Certificates and Certificate Signing Requests" of the Kubernetes
// documentation, Kubernetes signers.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "objects.hpp"
#include "skiff/api/editors/certificates.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::controllers {

using Csr = api::certificatesv1::CertificateSigningRequest;

// Neither approved, denied nor failed.
bool is_pending(Csr request);
// Approved, and neither denied, failed nor signed.
bool awaits_signature(Csr request);

// For a node client certificate: the subresources of certificatesigningrequests, any of which the
// requester must be allowed to create to have it approved. Empty for other requests.
std::vector<std::string> approving_subresources(Csr request, const pki::SigningRequest& parsed);

// Whether a node requests a serving certificate for its own name and addresses. `taken` reports
// whether an address belongs to another node or a Service.
bool is_own_serving_request(Csr request, const pki::SigningRequest& parsed,
                            const std::function<bool(const std::string&)>& taken);

// Returns the certificate options under the request's signer. Fails with not_found for an unknown
// signer, and permanently with invalid if the request violates the signer's rules.
Result<pki::LeafOptions> leaf_options_for(Csr request, const pki::SigningRequest& parsed);

}  // namespace skiff::controllers
