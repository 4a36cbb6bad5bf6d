// Fuzzes certificate signing requests and certificates, in DER. A request is also signed again, so
// that mutations get past the signature check. The certificate must then say what was requested.
#include <openssl/pem.h>
#include <openssl/x509.h>

#include "fuzz.hpp"
#include "seeded_signatures.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "support/loop.hpp"

using namespace skiff;

namespace {

struct Authority {
  test::Loop loop;
  pki::CertificateAuthority ca = pki::CertificateAuthority::create(loop.clock, loop.random, "ca");
};

std::string request_pem(std::string_view der) {
  const std::string text = base64_encode(der);
  std::string pem = "-----BEGIN CERTIFICATE REQUEST-----\n";
  for (std::size_t i = 0; i < text.size(); i += 64) pem += text.substr(i, 64) + "\n";
  return pem + "-----END CERTIFICATE REQUEST-----\n";
}

// Returns "" if `der` is not a request.
std::string sign_again(std::string_view der) {
  static EVP_PKEY* const key = EVP_EC_gen("P-256");
  const auto* bytes = reinterpret_cast<const unsigned char*>(der.data());
  X509_REQ* request = d2i_X509_REQ(nullptr, &bytes, static_cast<long>(der.size()));
  if (request == nullptr) return "";
  std::string out;
  unsigned char* encoded = nullptr;
  if (X509_REQ_set_pubkey(request, key) == 1 && X509_REQ_sign(request, key, EVP_sha256()) > 0) {
    const int size = i2d_X509_REQ(request, &encoded);
    if (size > 0) out.assign(reinterpret_cast<char*>(encoded), static_cast<std::size_t>(size));
  }
  OPENSSL_free(encoded);
  X509_REQ_free(request);
  return out;
}

void check_request(Authority& authority, std::string_view der) {
  const auto request = pki::SigningRequest::from_pem(request_pem(der));
  if (!request) return;
  const auto key = pki::PublicKey::from_pem(request->public_key_pem);
  if (!key) return;
  const pki::LeafOptions leaf{request->subject, request->dns_names, request->ip_addresses, true};
  const auto pem = authority.ca.sign(authority.loop.clock, authority.loop.random, *key, leaf);
  if (!pem) return;
  const pki::Certificate issued = pki::Certificate::from_pem(*pem).value();
  SKIFF_ASSERT(issued.subject() == request->subject, "the subject is the requested one");
  SKIFF_ASSERT(issued.dns_names() == request->dns_names, "the names are the requested ones");
  SKIFF_ASSERT(issued.ip_addresses() == request->ip_addresses, "so are the addresses");
  SKIFF_ASSERT(!issued.is_authority(), "a leaf is not a CA");
}

void check_certificate(Authority& authority, std::string_view der) {
  const auto certificate = pki::Certificate::from_der(der);
  if (!certificate) return;
  (void)certificate->subject();
  (void)certificate->issuer_name();
  (void)certificate->dns_names();
  (void)certificate->ip_addresses();
  (void)certificate->renew_at();
  (void)certificate->public_key().id();
  (void)pki::verify_chain(certificate->to_pem(), authority.ca.certificate().to_pem(),
                          certificate->not_before(), pki::Purpose::client);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static Authority authority;
  const std::string_view der(reinterpret_cast<const char*>(data), size);
  (void)pki::SigningRequest::from_pem(request_pem(der));
  check_request(authority, sign_again(der));
  check_certificate(authority, der);
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static const std::vector<std::string> inputs = [] {
    Authority authority;
    test::Loop& loop = authority.loop;
    const test::SeededSignatures signatures;
    const pki::LeafOptions leaf{{"system:node:a", {"system:nodes", "b"}},
                                {"a.example.com", "b"},
                                {"192.0.2.1", "2001:db8::1"}};
    const std::string pem = pki::make_signing_request(
        pki::PrivateKey::generate(loop.random), leaf.subject, leaf.dns_names, leaf.ip_addresses);
    std::string text;
    for (const std::string_view line : split(pem, '\n')) text += line.starts_with('-') ? "" : line;
    const std::string issued = authority.ca.issue(loop.clock, loop.random, leaf)->certificate_pem;
    return std::vector{base64_decode(text).value(), pki::Certificate::from_pem(issued)->der()};
  }();
  static const std::vector<std::string_view> seeds(inputs.begin(), inputs.end());
  return seeds;
}
