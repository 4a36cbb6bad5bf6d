// Obtains a node's certificates through CertificateSigningRequests (CSRs), as a kubelet does.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/client/client.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/program/daemon/node_options.hpp"

namespace skiff::agent {

// The user name of a node, which is the common name of its certificates.
inline std::string node_user(const std::string& node_name) { return "system:node:" + node_name; }

// Both wait until the CSR is signed, and fail with forbidden if it is denied. `client` outlives the
// call.
Task<Result<pki::KeyPair>> request_client_certificate(Env env, client::Client* client,
                                                      std::string node_name, pki::PrivateKey key);
// Generates a new key.
Task<Result<pki::KeyPair>> request_serving_certificate(Env env, client::Client* client,
                                                       std::string node_name,
                                                       std::vector<std::string> addresses);

// The IP addresses that belong in the node's serving certificate.
std::vector<std::string> certified_addresses(const daemon::NodeOptions& options);
bool covers_node_addresses(const pki::KeyPair& pair, const daemon::NodeOptions& options);

}  // namespace skiff::agent
