// Fuzzes certificate signing requests and certificates, in DER. A request is also signed again, so
// that mutations get past the signature check. The certificate must then say what was requested.
// A certificate is signed again too, as a leaf and as an intermediate CA. Text is read as PEM.
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "fuzz.hpp"
#include "seeded_signatures.hpp"
#include "skiff/lib/base/pem.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/lib/pki/subject_uid.hpp"
#include "skiff/lib/pki/trust_store.hpp"
#include "support/loop.hpp"

using namespace skiff;

namespace {

using X509Ptr = std::unique_ptr<X509, decltype(&X509_free)>;

X509Ptr decode_x509(std::string_view der) {
  const auto* bytes = reinterpret_cast<const unsigned char*>(der.data());
  return {d2i_X509(nullptr, &bytes, static_cast<long>(der.size())), X509_free};
}

std::string encode_x509(X509* x509) {
  unsigned char* bytes = nullptr;
  const int size = i2d_X509(x509, &bytes);
  std::string out(reinterpret_cast<char*>(bytes), static_cast<std::size_t>(std::max(size, 0)));
  OPENSSL_free(bytes);
  return out;
}

struct Authority {
  test::Loop loop;
  pki::CertificateAuthority ca = pki::CertificateAuthority::create(loop.clock, loop.random, "ca");
  EVP_PKEY* key = nullptr;  // of `ca`
  X509Ptr root = decode_x509(ca.certificate().der());
  pki::TrustStore trusted;
  std::string leaf;  // DER

  Authority() {
    const std::string der = decode_pem(ca.key_pair().key_pem).at(0).bytes;
    const auto* bytes = reinterpret_cast<const unsigned char*>(der.data());
    key = d2i_AutoPrivateKey(nullptr, &bytes, static_cast<long>(der.size()));
    trusted.add_pem(ca.certificate().to_pem()).value();
    const test::SeededSignatures signatures;
    const pki::LeafOptions names{.subject = {"leaf", {}},
                                 .dns_names = {"a.example.com", "*.b.example.com"},
                                 .ip_addresses = {"192.0.2.1"},
                                 .email_addresses = {"a@example.com"},
                                 .uris = {"https://a.example.com/b"}};
    leaf = decode_pem(ca.issue(loop.clock, loop.random, names)->certificate_pem).at(0).bytes;
  }
  ~Authority() { EVP_PKEY_free(key); }

  // All certificates get the CA's key, and only their names tell who has issued them. Null if `der`
  // is no certificate.
  X509Ptr issue(std::string_view der, const X509* issuer) const {
    const X509Ptr x509 = decode_x509(der);
    const bool is_signed = x509 && X509_set_pubkey(x509.get(), key) == 1 &&
                           X509_set_issuer_name(x509.get(), X509_get_subject_name(issuer)) == 1 &&
                           X509_sign(x509.get(), key, EVP_sha256()) > 0;
    return decode_x509(is_signed ? encode_x509(x509.get()) : "");
  }

  // Whether `der` is accepted as the issuer of `leaf`.
  bool verifies_below(std::string_view der) const {
    const X509Ptr middle = issue(der, root.get());
    if (!middle) return false;
    const pki::VerifyOptions options{loop.clock.wall(), pki::Purpose::any, "a.example.com"};
    (void)trusted.verify(std::array{middle.get()}, options);
    const X509Ptr below = issue(leaf, middle.get());
    return below && trusted.verify(std::array{below.get(), middle.get()}, options);
  }

  std::string constrained_intermediate() const {
    const X509Ptr x509 = decode_x509(ca.certificate().der());
    X509_NAME_add_entry_by_txt(X509_get_subject_name(x509.get()), "1.3.6.1.4.1.57683.2",
                               MBSTRING_UTF8, reinterpret_cast<const unsigned char*>("uid"), -1, -1,
                               0);
    X509_EXTENSION* constraints = X509V3_EXT_conf_nid(
        nullptr, nullptr, NID_name_constraints,
        "permitted;DNS:example.com,permitted;IP:192.0.2.0/255.255.255.0,"
        "permitted;email:example.com,permitted;URI:.example.com,excluded;DNS:c.example.com");
    X509_add_ext(x509.get(), constraints, -1);
    X509_EXTENSION_free(constraints);
    X509_sign(x509.get(), key, EVP_sha256());
    return encode_x509(x509.get());
  }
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
  (void)certificate->subject_dn();
  (void)pki::subject_uid(der);
  (void)authority.verifies_below(der);
  (void)certificate->dns_names();
  (void)certificate->ip_addresses();
  (void)certificate->renew_at();
  (void)certificate->public_key().id();
  (void)pki::verify_chain(certificate->to_pem(), authority.ca.certificate().to_pem(),
                          certificate->not_before(), pki::Purpose::client);
}

void check_pem(std::string_view text) {
  for (const PemBlock& block : decode_pem(text))
    SKIFF_ASSERT(block.label.size() + block.bytes.size() < text.size(), "a block is in the text");
  (void)pki::Certificate::all_from_pem(text);
  (void)pki::SigningRequest::from_pem(text);
  (void)pki::PublicKey::all_from_pem(text);
  (void)pki::PrivateKey::from_pem(text);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static Authority authority;
  const std::string_view der(reinterpret_cast<const char*>(data), size);
  (void)pki::SigningRequest::from_pem(request_pem(der));
  check_request(authority, sign_again(der));
  check_certificate(authority, der);
  check_pem(der);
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
    const std::string intermediate = authority.constrained_intermediate();
    SKIFF_ASSERT(authority.verifies_below(intermediate), "the seeds reach the end of a chain");
    return std::vector{base64_decode(text).value(), pki::Certificate::from_pem(issued)->der(),
                       intermediate, authority.leaf,
                       "-----BEGIN A-----\r\nName: b\r\n\r\nYQ==\r\n-----END A-----\r\n" + issued +
                           authority.ca.key_pair().key_pem};
  }();
  static const std::vector<std::string_view> seeds(inputs.begin(), inputs.end());
  return seeds;
}
