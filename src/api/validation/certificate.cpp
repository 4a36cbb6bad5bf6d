// Validates CertificateSigningRequests. The PEM contents are left to the signer.
#include <algorithm>
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

bool has_pem_block(const Value& encoded, const std::string& type) {
  const auto text = base64_decode(encoded.as_string());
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
  const Value& spec = s.doc["spec"];
  if (spec["usages"].empty()) s.errors.required("spec.usages");
  check_unique(s.errors, "spec.usages", spec["usages"]);
  if (!has_pem_block(spec["request"], "CERTIFICATE REQUEST"))
    s.errors.invalid("spec.request", spec["request"], "PEM block type must be CERTIFICATE REQUEST");
  const Value& seconds = spec["expirationSeconds"];
  if (!seconds.is_null() && seconds.as_int() < 600)
    s.errors.invalid("spec.expirationSeconds", seconds,
                     "may not specify a duration less than 600 seconds (10 minutes)");
  const std::string& signer = spec["signerName"].as_string();
  if (signer == "kubernetes.io/legacy-unknown")
    s.errors.invalid("spec.signerName", signer, "the legacy signerName is not allowed");
  else if (!signer.empty() && !is_signer_name(signer))
    s.errors.invalid("spec.signerName", spec["signerName"],
                     "must be a fully qualified domain and path of the form "
                     "'example.com/signer-name'");
}

const Value* condition_of(const Value& request, std::string_view type) {
  const Value& condition = find_condition(request["status"], type);
  return condition.is_null() ? nullptr : &condition;
}

// Approval or denial is final and must use the approval subresource.
void check_decisions(const Subject& s) {
  const Path path = "status.conditions";
  for (const std::string type : {"Approved", "Denied", "Failed"}) {
    const Value *now = condition_of(s.doc, type), *before = condition_of(s.before(), type);
    const std::string what = " a condition of type \"" + type + '"';
    if (before && !now) s.errors.forbidden(path, "updates may not remove" + what);
    if (!now) continue;
    check_one_of(s.errors, key(path, type) + ".status", (*now)["status"], {"True"});
    if (type == "Failed" || s.subresource == "approval" || (before && *before == *now)) continue;
    s.errors.forbidden(path, (before ? "updates may not modify" : "updates may not add") + what);
  }
  if (condition_of(s.doc, "Approved") && condition_of(s.doc, "Denied"))
    s.errors.invalid(path, "Denied", "Approved and Denied conditions are mutually exclusive");
}

void check_status(const Subject& s) {
  check_unique(s.errors, "status.conditions", s.doc["status"]["conditions"], "type");
  for (std::size_t i = 0; i < s.doc["status"]["conditions"].size(); ++i)
    if (const Value& status = s.doc["status"]["conditions"][i]["status"];
        !status.as_string().empty())
      check_one_of(s.errors, child(at("status.conditions", i), "status"), status,
                   {"False", "True", "Unknown"});
  check_decisions(s);
  const Value &now = s.doc["status"]["certificate"], &before = s.before()["status"]["certificate"];
  if (now == before) return;
  if (!before.is_null())
    return s.errors.forbidden("status.certificate",
                              "updates may not modify existing certificate content");
  if (!has_pem_block(now, "CERTIFICATE"))
    s.errors.invalid("status.certificate", "<certificate data>",
                     "must contain at least one CERTIFICATE PEM block");
}

constexpr KindRule kCertificateRules[] = {
    {"io.k8s.api.certificates.v1.CertificateSigningRequest", check_signing_request},
    {"io.k8s.api.certificates.v1.CertificateSigningRequest", check_status, true},
};

}  // namespace

std::span<const KindRule> certificate_rules() { return kCertificateRules; }

}  // namespace skiff::api
