#include "admission/admission.hpp"

#include <algorithm>

#include "admission/node_certificates.hpp"
#include "authz/delegated_work.hpp"
#include "authz/resource_claim_status.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/helm_chart.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/certificates.hpp"
#include "skiff/base/text.hpp"
#include "skiff/pki/certificate.hpp"

namespace skiff::apiserver {
namespace {

namespace metav1 = api::metav1;

using api::Value;
using api::certificatesv1::CertificateSigningRequest;
using registry::AdmissionRequest;
using registry::Plugin;

// Signers may be allowed one by one or by domain ("example.com/*").
bool may_use_signer(AccessChecks& checks, const User& user, std::string_view verb,
                    const std::string& signer) {
  Attributes a{.verb = std::string(verb),
               .group = "certificates.k8s.io",
               .resource = "signers",
               .name = signer};
  if (checks.allows(user, a)) return true;
  a.name = signer.substr(0, signer.find('/')) + "/*";
  return checks.allows(user, a);
}

// A PUT or PATCH that creates an object also requires the create permission.
Result<void> admit_creation(AccessChecks& checks, const AdmissionRequest& request) {
  const registry::Target& target = *request.target;
  const bool by_name = !target.name.empty() && target.subresource.empty();
  if (request.operation != registry::Operation::create || !by_name) return {};
  const Attributes a{.verb = "create",
                     .group = std::string(target.resource->group),
                     .resource = std::string(target.resource->plural),
                     .ns = target.ns,
                     .name = target.name};
  return checks.require(*request.context->user, a);
}

Error reject(const AdmissionRequest& request, const std::string& reason) {
  return rejection(request, Code::forbidden, reason);
}

// Checks the signature of a new CSR, which validation cannot do without the pki module. With
// `restrict_subject`, refuses a client certificate for a group that would bypass RBAC.
Result<void> admit_new_csr(const AdmissionRequest& request, bool restrict_subject) {
  constexpr std::string_view kSigner = "kubernetes.io/kube-apiserver-client";
  constexpr const char* kMasters = "system:masters";
  const auto spec = CertificateSigningRequest(*request.object).spec();
  const auto pem = base64_decode(spec.request());
  const auto requested =
      pem ? pki::SigningRequest::from_pem(*pem) : Result<pki::SigningRequest>(pem.error());
  if (!requested) {
    api::FieldErrors errors;
    errors.invalid("spec.request", "<request data>", requested.error().message);
    return errors.to_error(request.resource->group, request.resource->kind,
                           api::object_meta(*request.object).name());
  }
  if (!restrict_subject || spec.signer_name() != kSigner) return {};
  const auto& groups = requested->subject.organizations;
  for (const std::string& group : groups) {
    if (group != kMasters && group != kServersGroup) continue;
    return reject(request, "use of " + std::string(kSigner) + " signer with " + group +
                               " group is not allowed");
  }
  return {};
}

// Updates to garbage collection fields grant no permissions.
bool only_for_collection(const AdmissionRequest& request) {
  const auto rest = [](Value doc) {
    const auto metadata = api::edit<metav1::PartialObjectMetadata>(doc).metadata();
    metadata.clear_owner_references();
    metadata.clear_finalizers();
    return doc;
  };
  return request.old && rest(*request.object) == rest(*request.old);
}

// Returns the owner references on which this write sets blockOwnerDeletion.
std::vector<metav1::OwnerReference> newly_blocked(const AdmissionRequest& request) {
  const auto before = api::object_meta(request.old).owner_references();
  std::vector<metav1::OwnerReference> out;
  for (const auto owner : api::object_meta(*request.object).owner_references()) {
    if (!owner.block_owner_deletion()) continue;
    const bool known = std::ranges::any_of(before, [&](metav1::OwnerReference o) {
      return o.uid() == owner.uid() && o.block_owner_deletion();
    });
    if (!known) out.push_back(owner);
  }
  return out;
}

}  // namespace

Task<Result<void>> AdmissionChain::authorize(const User* user, std::string_view verb,
                                             const registry::Target* target,
                                             const registry::ListOptions* options) {
  Attributes a{.verb = std::string(verb),
               .group = std::string(target->resource->group),
               .resource = std::string(target->resource->plural),
               .subresource = target->subresource,
               .ns = target->ns,
               .name = target->name};
  a.narrow(options ? options->label_selector : "", options ? options->field_selector : "");
  const Authorization result = co_await authorizer_.authorize_in_process(user, &a);
  if (result.allowed()) co_return Result<void>();
  co_return forbidden_error(*user, a);
}

Result<void> AdmissionChain::admit_certificate(AccessChecks& checks,
                                               const AdmissionRequest& request) {
  const std::string& subresource = request.target->subresource;
  if (!request.old) return admit_new_csr(request, has(Plugin::certificate_subject_restriction));
  if (subresource.empty()) return {};
  const CertificateSigningRequest old(*request.old);
  const bool approves = subresource == "approval";
  const auto status = CertificateSigningRequest(*request.object).status();
  const bool signs =
      subresource == "status" && (status.certificate() != old.status().certificate() ||
                                  !std::ranges::equal(status.conditions().json().items(),
                                                      old.status().conditions().json().items()));
  const Plugin plugin = approves ? Plugin::certificate_approval : Plugin::certificate_signing;
  if ((!approves && !signs) || !has(plugin)) return {};
  const std::string_view verb = approves ? "approve" : "sign";
  const std::string& signer = old.spec().signer_name();
  if (may_use_signer(checks, *request.context->user, verb, signer)) return {};
  return Error{Code::forbidden, "certificatesigningrequests.certificates.k8s.io \"" +
                                    request.target->name +
                                    "\" is forbidden: user not permitted to " + std::string(verb) +
                                    " requests with signerName \"" + signer + "\""};
}

// OwnerReferencesPermissionEnforcement: an owner reference lets the garbage collector delete the
// object, and may keep its owner from going.
Result<void> AdmissionChain::admit_owners(AccessChecks& checks, const AdmissionRequest& request) {
  const registry::Target& target = *request.target;
  const User& user = *request.context->user;
  const auto before = api::object_meta(request.old).owner_references();
  const auto owners = api::object_meta(*request.object).owner_references();
  const bool status_of_pod = request.resource->is("", "pods") && target.subresource == "status";
  if (status_of_pod || owners.json() == before.json() || (owners.empty() && before.empty()))
    return {};
  if (request.old) {
    const Attributes a{.verb = "delete",
                       .group = std::string(target.resource->group),
                       .resource = std::string(target.resource->plural),
                       .subresource = target.subresource,
                       .ns = target.ns,
                       .name = target.name};
    if (!checks.allows(user, a)) {
      return reject(request, "cannot set an ownerRef on a resource you can't delete");
    }
  }
  for (const auto owner : newly_blocked(request)) {
    const std::string& version = owner.api_version();
    const std::size_t slash = version.find('/');
    const std::string group = slash == std::string::npos ? "" : version.substr(0, slash);
    const api::ResourcePtr kind = registry_.catalog().find_kind(
        group, slash == std::string::npos ? version : version.substr(slash + 1), owner.kind());
    const std::string what = version + ' ' + owner.kind();
    if (!kind) {
      return reject(request,
                    "cannot set blockOwnerDeletion in this case because there is no " + what);
    }
    const Attributes a{.verb = "update",
                       .group = group,
                       .resource = std::string(kind->plural),
                       .subresource = "finalizers",
                       .ns = kind->namespaced ? target.ns : "",
                       .name = owner.name()};
    if (!checks.allows(user, a)) {
      return reject(request,
                    "cannot set blockOwnerDeletion if an ownerReference refers to a resource you "
                    "can't set finalizers on");
    }
  }
  return {};
}

Result<void> AdmissionChain::check_permissions(AccessChecks& checks,
                                               const AdmissionRequest& request) {
  if (!request.context->user) return {};
  const std::string node = NodeAuthorizer::node_of(*request.context->user);
  if (!node.empty() && has(Plugin::node_restriction)) {
    SKIFF_CHECK(
        NodeAuthorizer::permit(registry_.store(), checks, node, request, node == own_node_));
  }
  if (!request.object) return {};
  const api::Resource& resource = *request.resource;
  SKIFF_CHECK(admit_creation(checks, request));
  if (has(Plugin::owner_references_permission_enforcement))
    SKIFF_CHECK(admit_owners(checks, request));
  if (resource.group == "rbac.authorization.k8s.io" && !only_for_collection(request)) {
    return authorizer_.check_escalation(checks, *request.context->user, resource,
                                        request.target->ns, *request.object);
  }
  if (resource.group == "certificates.k8s.io") return admit_certificate(checks, request);
  if (resource.group == "resource.k8s.io") return admit_claim_status(checks, request);
  if (resource.is("", "persistentvolumeclaims")) return admit_volume_restore(checks, request);
  if (resource.group == api::helm_chart::kGroup && !only_for_collection(request)) {
    return admit_helm_chart(checks, request);
  }
  return {};
}

std::optional<Result<void>> AdmissionChain::try_permit(const AdmissionRequest& request) {
  AccessChecks checks(authorizer_);
  Result<void> result = check_permissions(checks, request);
  if (checks.pending() || (result && creates_or_approves_csr(request))) return std::nullopt;
  return result;
}

Task<Result<void>> AdmissionChain::permit(const AdmissionRequest* request) {
  AccessChecks checks(authorizer_);
  for (;;) {
    Result<void> result = check_permissions(checks, *request);
    if (checks.pending()) {
      co_await checks.resolve();
    } else if (result && creates_or_approves_csr(*request)) {
      co_return co_await admit_node_certificate(&registry_, &own_node_, request);
    } else {
      co_return result;
    }
  }
}

bool AdmissionChain::has_hooks(registry::Operation operation, const registry::Target& target) {
  return policies_.any(operation, target) || webhooks_.any(operation, target);
}

Task<Result<void>> AdmissionChain::mutate(AdmissionRequest request) {
  if (!request.context->user) co_return Result<void>();
  ReinvocationState rounds;
  for (;;) {
    if (has(Plugin::mutating_admission_policy))
      SKIFF_CO_CHECK(co_await policies_.mutate(&request, &rounds));
    if (has(Plugin::mutating_admission_webhook))
      SKIFF_CO_CHECK(co_await webhooks_.mutate(&request, &rounds));
    if (!rounds.next()) co_return Result<void>();
    if (!request.readmit) continue;
    const Value before = *request.object;
    SKIFF_CO_CHECK(request.readmit());
    if (*request.object != before) rounds.record_change();
  }
}

Task<Result<std::vector<Value>>> AdmissionChain::convert(api::ResourcePtr to,
                                                         std::vector<Value> documents) {
  return converter_.by_webhook(std::move(to), std::move(documents));
}

Task<Result<void>> AdmissionChain::validate(AdmissionRequest request) {
  if (!request.context->user) co_return Result<void>();
  if (has(Plugin::validating_admission_policy))
    SKIFF_CO_CHECK(co_await policies_.validate(&request));
  if (!has(Plugin::validating_admission_webhook)) co_return Result<void>();
  co_return co_await webhooks_.validate(&request);
}

}  // namespace skiff::apiserver
