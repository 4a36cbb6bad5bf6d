#include "policy/client_certificates.hpp"

#include <re2/re2.h>

#include "policy/variables.hpp"
#include "routing/headers.hpp"
#include "routing/router.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::ingress {
namespace {

constexpr Duration kVerificationLifetime = 10s;  // how long an expiry can go unnoticed
constexpr std::size_t kMaxDistinguishedNameBytes = 4096;

std::string leaf_pem_of(const std::string& chain_pem) {
  return chain_pem.substr(0, chain_pem.find("-----BEGIN", 1));
}

}  // namespace

const ClientCertificates::Verification& ClientCertificates::verify(const Policy& policy,
                                                                   const std::string& chain_pem) {
  Verification& entry = cache_[policy.id + " " + pki::sha256(chain_pem)];
  if (entry.expires > env_.clock->now()) return entry;
  entry = {"", "", "", env_.clock->now() + kVerificationLifetime};
  const auto valid =
      pki::verify_chain(chain_pem, policy.credentials.client_ca_pem, env_.clock->wall(),
                        pki::Purpose::client, policy.settings.client_auth->depth);
  if (!valid) entry.error = valid.error().message;
  if (const auto leaf = pki::Certificate::from_pem(chain_pem)) {
    entry.subject = leaf->subject_dn();
    entry.issuer = leaf->issuer_dn();
  }
  if (entry.subject.size() + entry.issuer.size() > kMaxDistinguishedNameBytes) {
    entry = {"the certificate's names are too long", "", "", entry.expires};
  }
  return entry;
}

Verdict ClientCertificates::check(const Policy& policy, const http::Request& request,
                                  const Route& route, HeaderChanges& to_backend) {
  using Mode = nginx::ClientAuth::Mode;
  const nginx::ClientAuth& settings = *policy.settings.client_auth;
  const http::ConnectionInfo& connection = *request.connection;
  if (policy.credentials.client_ca_pem.empty()) return DirectResponse::missing_secret();
  if (over_tls(request) && connection.server_name != host_name(request.headers.get("Host"))) {
    return DirectResponse{421, "This host requires a TLS connection of its own."};
  }
  const std::string& chain = connection.unverified_chain_pem;
  const bool presented = !chain.empty();
  static const Verification absent{"a client certificate is required"};
  const Verification& result = presented ? verify(policy, chain) : absent;
  const bool tolerated =
      settings.mode == Mode::optional_no_ca || (settings.mode == Mode::optional && !presented);
  if (!result.error.empty() && !tolerated) {
    if (settings.error_page.empty())
      return DirectResponse{400, "Access denied: " + result.error + "."};
    return DirectResponse::redirect(302, expand_for(settings.error_page, request, route));
  }
  if (policy.subject_pattern && !re2::RE2::PartialMatch(result.subject, *policy.subject_pattern)) {
    return DirectResponse{403, "The subject of the client certificate is not allowed."};
  }
  const std::string outcome = result.error.empty() ? "SUCCESS" : "FAILED:" + result.error;
  to_backend.add.emplace_back("ssl-client-verify", presented ? outcome : "NONE");
  if (!presented) return {};
  to_backend.add.emplace_back("ssl-client-subject-dn", result.subject);
  to_backend.add.emplace_back("ssl-client-issuer-dn", result.issuer);
  if (settings.pass_certificate) {
    to_backend.add.emplace_back("ssl-client-cert", http::percent_encode(leaf_pem_of(chain)));
  }
  return {};
}

}  // namespace skiff::ingress
