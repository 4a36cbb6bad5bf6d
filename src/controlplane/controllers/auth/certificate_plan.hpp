// The pure part of the CertificateSigningRequest (CSR) controllers.
//
// Signers and their rules: "Certificates and Certificate Signing Requests" of the Kubernetes
// documentation, Kubernetes signers.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "objects.hpp"
#include "skiff/api/editors/certificates.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::controllers {

using Csr = api::certificatesv1::CertificateSigningRequest;

// Neither approved, denied nor failed.
bool is_pending(Csr request);
// Approved, and neither denied, failed nor signed.
bool awaits_signature(Csr request);

// Returns the message with which to approve the request automatically, or nullopt if it needs
// manual approval.
//
// A bootstrap token holder may request a node client certificate. A node may renew its own, and
// request a serving certificate for its own name and addresses. `taken` reports whether an address
// belongs to another node or a Service.
std::optional<std::string> approval_message(Csr request, const pki::SigningRequest& parsed,
                                            const std::function<bool(const std::string&)>& taken);

// Returns the certificate options under the request's signer. Fails with not_found for an unknown
// signer, and permanently with invalid if the request violates the signer's rules.
Result<pki::LeafOptions> leaf_options_for(Csr request, const pki::SigningRequest& parsed);

}  // namespace skiff::controllers
