// Reads trusted certificates from PEM bundles and from the host.
#include "skiff/lib/pki/trust_store.hpp"

#include <cstdlib>

#include "parsed_certificate.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/pem.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::pki {
namespace {

// Where distributions keep the CAs that they trust. The first bundle that exists is used.
constexpr const char* kSystemBundles[] = {
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
};
constexpr const char* kSystemDirectories = "/etc/ssl/certs:/etc/pki/tls/certs";

std::string variable_or(const char* name, const char* fallback) {
  const char* value = std::getenv(name);
  return value != nullptr && *value != '\0' ? value : fallback;
}

}  // namespace

Result<void> TrustStore::add_der(std::string_view der) {
  std::string digest = sha256(der);
  if (digests_.contains(digest)) return {};
  const ScopeExit clear_errors([] { ERR_clear_error(); });
  SKIFF_TRY(const Certificate certificate, Certificate::from_der(der));
  SKIFF_TRY(auto parsed, ParsedCertificate::parse(certificate.impl().x509.get()));
  if (parsed.digest != digest) return invalid("the encoding is not DER, or has trailing data");
  roots_.push_back(std::make_shared<const ParsedCertificate>(std::move(parsed)));
  digests_.insert(std::move(digest));
  return {};
}

Result<void> TrustStore::add_pem(std::string_view pem, IfInvalid if_invalid) {
  init_openssl();
  Result<void> outcome =
      invalid("expected a PEM block that starts with -----BEGIN CERTIFICATE-----");
  for (const PemBlock& block : decode_pem(pem)) {
    if (!block.is_certificate()) continue;
    const Result<void> added = add_der(block.bytes);
    const bool fatal = !added && if_invalid == IfInvalid::fail;
    if (!outcome || fatal) outcome = added;
    if (fatal) break;
  }
  return annotate(std::move(outcome), "failed to load the CA certificates");
}

Result<void> TrustStore::add_system() {
  Result<void> from_file;
  if (const std::string file = variable_or("SSL_CERT_FILE", ""); !file.empty()) {
    const Result<std::string> pem = files::read(file);
    from_file = annotate(pem ? add_pem(*pem) : Result<void>(pem.error()), "SSL_CERT_FILE");
  } else {
    for (const char* bundle : kSystemBundles) {
      const Result<std::string> pem = files::read(bundle);
      if (!pem) continue;
      (void)add_pem(*pem);  // a host may trust nothing
      break;
    }
  }
  const std::string directories = variable_or("SSL_CERT_DIR", kSystemDirectories);
  for (const auto& directory : split_nonempty<std::string>(directories, ":")) {
    for (const std::string& name : files::list_or_empty(directory)) {
      (void)add_pem(files::read_or_empty(directory + "/" + name));  // there are other files too
    }
  }
  // As in Go, the directories alone are enough.
  if (from_file || roots_.empty()) return from_file;
  log::warn("pki", "ignoring a file of trusted CAs", {{"error", from_file.error()}});
  return {};
}

std::vector<X509*> TrustStore::native_handles() const {
  std::vector<X509*> out;
  for (const auto& root : roots_) out.push_back(root->x509.get());
  return out;
}

std::vector<Certificate> TrustStore::certificates() const {
  std::vector<Certificate> out;
  for (X509* x509 : native_handles()) {
    X509_up_ref(x509);
    out.push_back(to_certificate(X509Ptr(x509)));
  }
  return out;
}

}  // namespace skiff::pki
