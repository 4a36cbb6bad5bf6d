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

// Why the request may be approved without a person; nothing when somebody has to look at it.
//
// Nodes get their certificates so: whoever holds a bootstrap token may ask for that of a node, a
// node for the next one of its own, and for one to serve with under its own name and addresses.
// `taken` says whether an address is somebody else's: another node's, a service's.
std::optional<std::string> approval(const Value& request, const pki::SigningRequest& wanted,
                                    const std::function<bool(const std::string&)>& taken);

// What the signer that the request names makes of it. not_found: that is no signer of this
// cluster's; invalid: the request breaks the signer's rules, and says so for ever.
Result<pki::LeafOptions> certificate_for(const Value& request, const pki::SigningRequest& wanted);

}  // namespace skiff::controllers
