// The pure part of the CertificateSigningRequest (CSR) controllers.
//
// Signers and their rules: "Certificates and Certificate Signing Requests" of the Kubernetes
// documentation, Kubernetes signers.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "objects.hpp"
#include "skiff/pki/certificate.hpp"

namespace skiff::controllers {

// Neither denied, failed nor approved; approved and not signed.
bool undecided(const Value& request);
bool awaits_signature(const Value& request);

// Returns the reason for approving the request automatically, or nullopt if it needs manual
// approval.
//
// A bootstrap token holder may request a node client certificate. A node may renew its own, and
// request a serving certificate for its own name and addresses. `taken` reports whether an address
// belongs to another node or a Service.
std::optional<std::string> approval(const Value& request, const pki::SigningRequest& desired,
                                    const std::function<bool(const std::string&)>& taken);

// Returns the certificate options under the request's signer. Fails with not_found for an unknown
// signer, and permanently with invalid if the request violates the signer's rules.
Result<pki::LeafOptions> certificate_for(const Value& request, const pki::SigningRequest& desired);

}  // namespace skiff::controllers
