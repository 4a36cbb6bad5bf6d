// Validates CertificateSigningRequests. The PEM contents are left to the signer.
#include <algorithm>
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/certificates.hpp"
#include "skiff/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

bool has_pem_block(const std::string& encoded, const std::string& type) {
  const auto text = base64_decode(encoded);
  return text && text->find("-----BEGIN " + type + "-----") != std::string::npos;
}

bool is_signer_name(std::string_view name) {
  constexpr std::size_t kMaxName = 571;  // a domain, a namespace and an object's name
  const std::size_t slash = name.find('/');
  if (slash == std::string_view::npos || name.size() > kMaxName) return false;
  const std::string_view domain = name.substr(0, slash);
  const auto is_part = [](std::string_view part) { return dns1123_subdomain_errors(part).empty(); };
  return is_part(domain) && domain.find('.') != std::string_view::npos &&
         std::ranges::all_of(split(name.substr(slash + 1), '.'), is_part) && !name.ends_with('/');
}

void check_signing_request(const Subject& s) {
  const auto spec = certificatesv1::CertificateSigningRequest(s.doc).spec();
  if (spec.usages().empty()) s.errors.required("spec.usages");
  check_unique(s.errors, "spec.usages", spec.usages());
  if (!has_pem_block(spec.request(), "CERTIFICATE REQUEST"))
    invalid_field(s.errors, "spec", spec, "request", "PEM block type must be CERTIFICATE REQUEST");
  if (spec.has_expiration_seconds() && spec.expiration_seconds() < 600)
    s.errors.invalid("spec.expirationSeconds", spec.expiration_seconds(),
                     "may not specify a duration less than 600 seconds (10 minutes)");
  const std::string& signer = spec.signer_name();
  if (signer == "kubernetes.io/legacy-unknown")
    s.errors.invalid("spec.signerName", signer, "the legacy signerName is not allowed");
  else if (!signer.empty() && !is_signer_name(signer))
    s.errors.invalid("spec.signerName", signer,
                     "must be a fully qualified domain and path of the form "
                     "'example.com/signer-name'");
}

// Approval or denial is final and must use the approval subresource.
void check_approval(const Subject& s) {
  const auto status = certificatesv1::CertificateSigningRequest(s.doc).status();
  const auto old = certificatesv1::CertificateSigningRequest(s.before()).status();
  const Path path = "status.conditions";
  for (const std::string type : {"Approved", "Denied", "Failed"}) {
    const auto now = find_condition(status, type), before = find_condition(old, type);
    const std::string what = " a condition of type \"" + type + '"';
    if (before.is_set() && !now.is_set()) s.errors.forbidden(path, "updates may not remove" + what);
    if (!now.is_set()) continue;
    check_one_of(s.errors, key(path, type) + ".status", now.status(), {"True"});
    if (type == "Failed" || s.subresource == "approval" || before == now) continue;
    s.errors.forbidden(path,
                       (before.is_set() ? "updates may not modify" : "updates may not add") + what);
  }
  if (find_condition(status, "Approved").is_set() && find_condition(status, "Denied").is_set())
    s.errors.invalid(path, "Denied", "Approved and Denied conditions are mutually exclusive");
}

void check_signing_request_status(const Subject& s) {
  const auto status = certificatesv1::CertificateSigningRequest(s.doc).status();
  const auto old = certificatesv1::CertificateSigningRequest(s.before()).status();
  check_unique(s.errors, "status.conditions", status.conditions(), "type",
               &certificatesv1::CertificateSigningRequestCondition::type);
  for (const auto& [here, condition] : elements("status.conditions", status.conditions()))
    if (!condition.status().empty())
      check_one_of(s.errors, child(here, "status"), condition.status(),
                   {"False", "True", "Unknown"});
  check_approval(s);
  if (status.certificate() == old.certificate()) return;
  if (!old.certificate().empty())
    return s.errors.forbidden("status.certificate",
                              "updates may not modify existing certificate content");
  if (!has_pem_block(status.certificate(), "CERTIFICATE"))
    s.errors.invalid("status.certificate", "<certificate data>",
                     "must contain at least one CERTIFICATE PEM block");
}

constexpr KindRule kCertificateRules[] = {
    {"io.k8s.api.certificates.v1.CertificateSigningRequest", check_signing_request},
    {"io.k8s.api.certificates.v1.CertificateSigningRequest", check_signing_request_status, true},
};

}  // namespace

std::span<const KindRule> certificate_rules() { return kCertificateRules; }

}  // namespace skiff::api
