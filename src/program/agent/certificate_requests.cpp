#include "certificate_requests.hpp"

#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/certificates.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::agent {
namespace {

using api::certificatesv1::KeyUsage;
using Csr = api::certificatesv1::CertificateSigningRequest;

constexpr const char* kClientSigner = "kubernetes.io/kube-apiserver-client-kubelet";
constexpr const char* kServingSigner = "kubernetes.io/kubelet-serving";
constexpr Duration kApprovalWarningDelay = 20s;  // the wait is logged after this time

// The contents and signer of a CSR.
struct CsrSpec {
  const char* signer;
  KeyUsage::Constant usage;
  std::vector<std::string> dns_names;
  std::vector<std::string> addresses;
};

// Returns the issued certificate, or "" while the CSR is pending.
Result<std::string> certificate_in(Csr request) {
  for (const auto c : request.status().conditions()) {
    if (c.type() != "Denied" && c.type() != "Failed") continue;
    return Error{Code::forbidden, "the node's CertificateSigningRequest was rejected (" + c.type() +
                                      ", " + request.name() + "): " + c.message()};
  }
  return base64_decode(request.status().certificate());
}

Task<Result<std::string>> await_certificate(Env env, client::Client* client, std::string name) {
  const TimePoint begin = env.clock->now();
  const client::Resource<Csr> requests(*client);
  const api::NamespacedName key{"", name};
  bool warned = false;
  for (Backoff backoff(50ms, 5s);;) {
    co_await env.clock->sleep_for(backoff.next());
    const Result<api::Ptr<Csr>> request = co_await requests.get(key);
    // Old requests are garbage-collected, and a clock step can make any request look old.
    if (!request && request.error().code == Code::not_found) {
      co_return unavailable("the node's CertificateSigningRequest " + name + " was deleted");
    }
    if (!request) co_return request.error();
    SKIFF_CO_TRY(std::string certificate, certificate_in(**request));
    if (!certificate.empty()) co_return certificate;
    if (warned || env.clock->now() - begin < kApprovalWarningDelay) continue;
    warned = true;
    log::warn("agent", "waiting for approval of the node's CertificateSigningRequest",
              {{"command", "kubectl certificate approve " + name}});
  }
}

// Requests a certificate for `key`.
Task<Result<pki::KeyPair>> request_certificate(Env env, client::Client* client,
                                               std::string node_name, pki::PrivateKey key,
                                               CsrSpec csr_spec) {
  const pki::Subject subject{node_user(node_name), {"system:nodes"}};
  const client::Resource<Csr> requests(*client);
  const std::string pem =
      pki::make_signing_request(key, subject, csr_spec.dns_names, csr_spec.addresses);
  api::Document<Csr> request;
  request.edit().metadata().set_generate_name("node-csr-");
  const auto spec = request.edit().spec();
  spec.set_request(base64_encode(pem)).set_signer_name(csr_spec.signer);
  spec.usages().add(KeyUsage::kDigitalSignature);
  spec.usages().add(csr_spec.usage);
  SKIFF_CO_TRY(const api::Ptr<Csr> created, co_await requests.create(std::move(request)));
  SKIFF_CO_TRY(std::string certificate, co_await await_certificate(env, client, created->name()));
  co_return pki::KeyPair{std::move(certificate), key.to_pem()};
}

}  // namespace

Task<Result<pki::KeyPair>> request_client_certificate(Env env, client::Client* client,
                                                      std::string node_name, pki::PrivateKey key) {
  CsrSpec spec{kClientSigner, KeyUsage::kClientAuth, {}, {}};
  return request_certificate(env, client, std::move(node_name), std::move(key), std::move(spec));
}

Task<Result<pki::KeyPair>> request_serving_certificate(Env env, client::Client* client,
                                                       std::string node_name,
                                                       std::vector<std::string> addresses) {
  CsrSpec spec{kServingSigner, KeyUsage::kServerAuth, {node_name}, std::move(addresses)};
  return request_certificate(env, client, std::move(node_name),
                             pki::PrivateKey::generate(*env.random), std::move(spec));
}

// Never a loopback address, for which the certificate would pass for a server's.
std::vector<std::string> certified_addresses(const daemon::NodeOptions& options) {
  if (options.node_ip() == "127.0.0.1") return {};
  std::vector<std::string> out{options.node_ip()};
  if (!options.second_node_ip().empty()) out.push_back(options.second_node_ip());
  return out;
}

bool covers_node_addresses(const pki::KeyPair& pair, const daemon::NodeOptions& options) {
  const auto certificate = pki::Certificate::from_pem(pair.certificate_pem);
  return certificate && certificate->ip_addresses() == certified_addresses(options);
}

}  // namespace skiff::agent
