#include "admission/pod_certificates.hpp"

#include <set>

#include "admission/admission_review.hpp"
#include "authz/authorizer.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/certificates.hpp"
#include "skiff/controlplane/apiserver/attributes.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/lib/pki/stub_request.hpp"

namespace skiff::apiserver {
namespace {

using api::certificatesv1::ClusterTrustBundle;
using api::certificatesv1::PodCertificateRequest;

Error invalid_content(const registry::AdmissionRequest& request, const char* field,
                      std::string detail) {
  api::FieldErrors errors;
  errors.invalid(field, "<omitted>", std::move(detail));
  return errors.to_error(request.resource->group, request.resource->kind, request.name());
}

Result<void> check_trust_anchors(std::string_view pem) {
  SKIFF_TRY(const std::vector<pki::Certificate> anchors, pki::Certificate::all_from_pem(pem));
  std::set<std::string> seen;
  for (const pki::Certificate& anchor : anchors) {
    if (!anchor.is_authority()) return invalid(anchor.subject_dn() + " is not a CA");
    if (!seen.insert(anchor.der()).second) return invalid(anchor.subject_dn() + " appears twice");
  }
  return {};
}

Result<void> admit_trust_bundle(AccessChecks& checks, const registry::AdmissionRequest& request) {
  const ClusterTrustBundle bundle(*request.object);
  const auto old =
      request.old ? ClusterTrustBundle(*request.old) : api::absent<ClusterTrustBundle>();
  const auto& pem = bundle.spec().trust_bundle();
  if (!request.old || pem != old.spec().trust_bundle()) {
    const Result<void> valid = check_trust_anchors(pem);
    if (!valid) return invalid_content(request, "spec.trustBundle", valid.error().message);
  }
  // Labels count, because pods select bundles by them. The garbage collector's fields do not.
  const bool same = request.old && bundle.spec() == old.spec() && bundle.labels() == old.labels() &&
                    bundle.annotations() == old.annotations();
  const auto& signer = bundle.spec().signer_name();
  if (same || signer.empty() || may_use_signer(checks, *request.context->user, "attest", signer))
    return {};
  return forbidden(request, "user not permitted to attest for signerName \"" + signer + "\"");
}

Result<pki::PublicKey> requested_key(PodCertificateRequest request) {
  SKIFF_TRY(const std::string der, base64_decode(request.spec().stub_pkcs10_request()));
  return pki::verify_stub_request(der);
}

// The kubelet schedules the next request by the status alone, so it must match the certificate.
Result<void> check_issued(const registry::AdmissionRequest& request, WallTime now) {
  constexpr const char* kChain = "status.certificateChain";
  const PodCertificateRequest object(*request.object);
  const auto status = object.status();
  const auto chain = pki::Certificate::all_from_pem(status.certificate_chain());
  if (!chain) return invalid_content(request, kChain, chain.error().message);
  const pki::Certificate& leaf = chain->front();
  for (const std::string& name : leaf.dns_names()) {
    if (name.empty() || name.starts_with('.') || name.ends_with('.') ||
        name.find("..") != name.npos)
      return invalid_content(request, kChain, "the certificate has a malformed DNS name");
  }
  const auto key = requested_key(object);
  if (!key || key->to_pem() != leaf.public_key().to_pem())
    return invalid_content(request, kChain, "the certificate is not for the requested key");
  const auto time = [](std::string_view text) {
    const Result<WallTime> parsed = parse_time(text);
    return parsed ? *parsed : WallTime();
  };
  const WallTime start = leaf.not_before(), end = leaf.not_after();
  if (time(status.not_before()) != start)
    return invalid_content(request, "status.notBefore", "must be that of the certificate");
  if (start <= now - 5min || start >= now + 5min)
    return invalid_content(request, "status.notBefore", "must be within 5 minutes of the present");
  if (time(status.not_after()) != end)
    return invalid_content(request, "status.notAfter", "must be that of the certificate");
  if (end < start + 1h ||
      end > start + std::chrono::seconds(object.spec().max_expiration_seconds())) {
    return invalid_content(request, kChain,
                           "the lifetime must be from one hour to spec.maxExpirationSeconds");
  }
  const WallTime refresh = time(status.begin_refresh_at());
  if (refresh >= start + 10min && refresh <= end - 10min) return {};
  return invalid_content(request, "status.beginRefreshAt",
                         "must be at least 10 minutes after notBefore and before notAfter");
}

Result<void> admit_certificate_request(const Clock& clock, AccessChecks& checks,
                                       const registry::AdmissionRequest& request) {
  const PodCertificateRequest object(*request.object);
  if (!request.old) {
    const auto key = requested_key(object);
    if (!key) return invalid_content(request, "spec.stubPKCS10Request", key.error().message);
    return {};
  }
  if (object.status() == PodCertificateRequest(*request.old).status()) return {};
  if (api::has_true_condition(object.status(), "Issued"))
    SKIFF_CHECK(check_issued(request, clock.wall()));
  const auto& signer = object.spec().signer_name();
  if (may_use_signer(checks, *request.context->user, "sign", signer)) return {};
  api::FieldErrors errors;
  errors.forbidden("spec.signerName", "user not permitted to sign for \"" + signer + "\"");
  return errors.to_error(request.resource->group, request.resource->kind, request.name());
}

}  // namespace

bool may_use_signer(AccessChecks& checks, const registry::User& user, std::string_view verb,
                    const std::string& signer) {
  Attributes a{.verb = std::string(verb),
               .group = "certificates.k8s.io",
               .resource = "signers",
               .name = signer};
  if (checks.allows(user, a)) return true;
  a.name = signer.substr(0, signer.find('/')) + "/*";
  return checks.allows(user, a);
}

Result<void> admit_pod_certificates(const Clock& clock, AccessChecks& checks,
                                    const registry::AdmissionRequest& request) {
  if (!request.object) return {};
  if (request.resource->is("certificates.k8s.io", "clustertrustbundles"))
    return admit_trust_bundle(checks, request);
  if (request.resource->is("certificates.k8s.io", "podcertificaterequests"))
    return admit_certificate_request(clock, checks, request);
  return {};
}

}  // namespace skiff::apiserver
