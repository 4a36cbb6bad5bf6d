#include "admission/admission.hpp"

#include <algorithm>

#include "admission/node_certificates.hpp"
#include "admission/pod_certificates.hpp"
#include "authz/resource_claim_status.hpp"
#include "handlers/reviews.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/apiextensions.hpp"
#include "skiff/api/views/certificates.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/controlplane/apiserver/extensions.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::apiserver {
namespace {

namespace metav1 = api::metav1;
using api::Value;
using api::certificatesv1::CertificateSigningRequest;
using registry::AdmissionRequest;
using registry::Plugin;

Attributes attributes_for(std::string_view verb, const registry::Target& target) {
  return {.verb = std::string(verb),
          .group = std::string(target.resource->group),
          .resource = std::string(target.resource->plural),
          .subresource = target.subresource,
          .ns = target.ns,
          .name = target.name,
          .version = std::string(target.resource->version)};
}

// Who may start a local-path volume with the retained data of a deleted one.
// A PermissionRule: a PersistentVolumeClaim may newly ask for a deleted volume's data only if the
// user may read the history of that volume. The node knows the volume's namespace only by name,
// which may be reused. The rule is in the core because the kubelet restores the data.
std::vector<RequiredPermission> volume_restore_permissions(
    const registry::AdmissionRequest& request) {
  if (!request.resource->is("", "persistentvolumeclaims")) return {};
  const auto source = [](const api::Value* claim) -> const api::String& {
    return api::object_meta(claim).annotations()[wellknown::local_path::kRestoreFrom];
  };
  const auto& volume = source(request.object);
  if (volume.empty() || volume == source(request.old)) return {};
  const Attributes a{
      .verb = "get", .resource = "persistentvolumes", .subresource = "history", .name = volume};
  return {{a, std::string("the annotation ") + wellknown::local_path::kRestoreFrom +
                  " gives access to the data of a deleted volume"}};
}

// A PUT or PATCH that creates an object also requires the create permission.
Result<void> admit_creation(AccessChecks& checks, const AdmissionRequest& request) {
  const registry::Target& target = *request.target;
  const bool by_name = !target.name.empty() && target.subresource.empty();
  if (request.operation != registry::Operation::create || !by_name) return {};
  return checks.require(*request.context->user, attributes_for("create", target));
}

bool is_csr(const AdmissionRequest& request) {
  return request.object &&
         request.resource->is("certificates.k8s.io", "certificatesigningrequests");
}

// Checks the signature too, which validation cannot do without the pki module.
Result<pki::SigningRequest> parse_csr(const AdmissionRequest& request) {
  const auto pem = base64_decode(CertificateSigningRequest(*request.object).spec().request());
  auto parsed =
      pem ? pki::SigningRequest::from_pem(*pem) : Result<pki::SigningRequest>(pem.error());
  if (parsed) return parsed;
  api::FieldErrors errors;
  errors.invalid("spec.request", "<request data>", parsed.error().message);
  return errors.to_error(request.resource->group, request.resource->kind,
                         api::object_meta(*request.object).name());
}

// CertificateSubjectRestriction: refuses a client certificate for a group that would bypass RBAC.
Result<void> admit_csr_subject(AccessChecks&, const AdmissionRequest& request) {
  constexpr std::string_view kSigner = "kubernetes.io/kube-apiserver-client";
  constexpr const char* kMasters = "system:masters";
  if (!is_csr(request) || request.old) return {};
  if (CertificateSigningRequest(*request.object).spec().signer_name() != kSigner) return {};
  SKIFF_TRY(const pki::SigningRequest requested, parse_csr(request));
  for (const std::string& group : requested.subject.organizations) {
    if (group != kMasters && group != kServersGroup) continue;
    return forbidden(request, "use of " + std::string(kSigner) + " signer with " + group +
                                  " group is not allowed");
  }
  return {};
}

Result<void> require_signer(AccessChecks& checks, const AdmissionRequest& request,
                            std::string_view verb) {
  const auto& signer = CertificateSigningRequest(*request.old).spec().signer_name();
  if (may_use_signer(checks, *request.context->user, verb, signer)) return {};
  return Error{Code::forbidden, "certificatesigningrequests.certificates.k8s.io \"" +
                                    request.target->name +
                                    "\" is forbidden: user not permitted to " + std::string(verb) +
                                    " requests with signerName \"" + signer + "\""};
}

Result<void> admit_csr_approval(AccessChecks& checks, const AdmissionRequest& request) {
  if (!is_csr(request) || !request.old || request.target->subresource != "approval") return {};
  return require_signer(checks, request, "approve");
}

Result<void> admit_csr_signing(AccessChecks& checks, const AdmissionRequest& request) {
  if (!is_csr(request) || !request.old || request.target->subresource != "status") return {};
  const auto before = CertificateSigningRequest(*request.old).status();
  const auto status = CertificateSigningRequest(*request.object).status();
  const bool same =
      status.certificate() == before.certificate() &&
      std::ranges::equal(status.conditions().json().items(), before.conditions().json().items());
  return same ? Result<void>() : require_signer(checks, request, "sign");
}

// Updates to garbage collection fields grant no permissions.
bool changes_only_gc_fields(const AdmissionRequest& request) {
  const auto without_gc_fields = [](Value doc) {
    const auto metadata = api::edit<metav1::PartialObjectMetadata>(doc).metadata();
    metadata.clear_owner_references();
    metadata.clear_finalizers();
    return doc;
  };
  return request.old && without_gc_fields(*request.object) == without_gc_fields(*request.old);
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

// OwnerReferencesPermissionEnforcement: an owner reference lets the garbage collector delete the
// object, and may block its owner's deletion.
Result<void> admit_owners(registry::Catalog& catalog, AccessChecks& checks,
                          const AdmissionRequest& request) {
  if (!request.object) return {};
  const registry::Target& target = *request.target;
  const User& user = *request.context->user;
  const auto before = api::object_meta(request.old).owner_references();
  const auto owners = api::object_meta(*request.object).owner_references();
  const bool status_of_pod = request.resource->is("", "pods") && target.subresource == "status";
  if (status_of_pod || owners.json() == before.json() || (owners.empty() && before.empty()))
    return {};
  if (request.old && !checks.allows(user, attributes_for("delete", target))) {
    return forbidden(request, "cannot set an ownerRef on a resource you can't delete");
  }
  const std::vector<metav1::OwnerReference> blocked = newly_blocked(request);
  // This also covers the kinds that the catalog lacks, such as those of aggregated servers.
  const Attributes any_finalizers{
      .verb = "update", .group = "*", .resource = "*", .subresource = "finalizers", .name = "*"};
  if (blocked.empty() || checks.allows(user, any_finalizers)) return {};
  for (const auto owner : blocked) {
    const auto& version = owner.api_version();
    const std::size_t slash = version.find('/');
    const std::string group = slash == std::string::npos ? "" : version.substr(0, slash);
    const api::ResourcePtr resource = catalog.find_kind(
        group, slash == std::string::npos ? version : version.substr(slash + 1), owner.kind());
    const std::string owner_type = version + ' ' + owner.kind();
    if (!resource) {
      return forbidden(
          request, "cannot set blockOwnerDeletion in this case because there is no " + owner_type);
    }
    const Attributes a{.verb = "update",
                       .group = group,
                       .resource = std::string(resource->plural),
                       .subresource = "finalizers",
                       .ns = resource->namespaced ? target.ns : "",
                       .name = owner.name()};
    if (!checks.allows(user, a)) {
      return forbidden(
          request,
          "cannot set blockOwnerDeletion if an ownerReference refers to a resource you "
          "can't set finalizers on");
    }
  }
  return {};
}

Result<void> check_rule(const PermissionRule& rule, AccessChecks& checks,
                        const AdmissionRequest& request) {
  const std::vector<RequiredPermission> required = rule(request);
  if (required.empty() || changes_only_gc_fields(request)) return {};
  for (const auto& [attributes, reason] : required) {
    const Result<void> allowed = checks.require(*request.context->user, attributes);
    if (!allowed) return Error{Code::forbidden, reason + ": " + allowed.error().message};
  }
  return {};
}

// The permissions that depend on the document. Upstream checks them outside of admission.
Result<void> authorize_document(Authorizer& authorizer, const std::vector<PermissionRule>& rules,
                                AccessChecks& checks, const AdmissionRequest& request) {
  if (!request.object) return {};
  const api::Resource& resource = *request.resource;
  SKIFF_CHECK(admit_creation(checks, request));
  for (const PermissionRule& rule : rules) SKIFF_CHECK(check_rule(rule, checks, request));
  if (resource.group == "rbac.authorization.k8s.io" && !changes_only_gc_fields(request)) {
    return authorizer.check_escalation(checks, *request.context->user, *request.target,
                                       *request.object, request.old);
  }
  if (is_csr(request) && !request.old) {
    SKIFF_CHECK(parse_csr(request));
  }
  if (resource.group == "resource.k8s.io") return admit_claim_status(checks, request);
  return {};
}

// A plugin that asks the authorizer. It suspends only to call an authorization webhook. The
// server's own writes, which have no user, pass.
class PermissionPlugin : public registry::AdmissionPlugin {
 public:
  using Check = std::function<Result<void>(AccessChecks&, const AdmissionRequest&)>;
  enum class Writes : std::uint8_t { changing, all };
  PermissionPlugin(Authorizer& authorizer, Check check, Writes writes)
      : authorizer_(authorizer), check_(std::move(check)), writes_(writes) {}

  bool validates_unchanged() const override { return writes_ == Writes::all; }
  Result<Verdict> validate(const AdmissionRequest& request) override {
    if (!request.context->user) return Verdict::admitted;
    AccessChecks checks(authorizer_);
    const Result<void> result = check_(checks, request);
    if (checks.pending()) return Verdict::pending;
    if (!result) return result.error();
    return Verdict::admitted;
  }
  Task<Result<void>> validate_async(const AdmissionRequest* request) override {
    for (AccessChecks checks(authorizer_);;) {
      const Result<void> result = check_(checks, *request);
      if (!checks.pending()) co_return result;
      co_await checks.resolve();
    }
  }

 private:
  Authorizer& authorizer_;
  Check check_;
  Writes writes_;
};

class NodeRestrictionPlugin final : public PermissionPlugin {
 public:
  NodeRestrictionPlugin(Authorizer& authorizer, Check check)
      : PermissionPlugin(authorizer, std::move(check), Writes::all) {}

  Result<void> mutate(const AdmissionRequest& request) override {
    const UserPtr& user = request.context->user;
    if (!user || NodeAuthorizer::node_of(*user).empty()) return {};
    return NodeAuthorizer::check_dropped_fields(request);
  }
};

class NodeCertificatePlugin final : public registry::AdmissionPlugin {
 public:
  NodeCertificatePlugin(registry::Registry& registry, std::string own_node)
      : registry_(registry), own_node_(std::move(own_node)) {}

  Result<Verdict> validate(const AdmissionRequest& request) override {
    return creates_or_approves_csr(request) ? Verdict::pending : Verdict::admitted;
  }
  Task<Result<void>> validate_async(const AdmissionRequest* request) override {
    return admit_node_certificate(&registry_, &own_node_, request);
  }

 private:
  registry::Registry& registry_;
  std::string own_node_;
};

enum class Phase : std::uint8_t { mutating, validating };

// `Hooks` is Policies or Webhooks. They do not apply to the server's own writes.
template <class Hooks>
class HooksPlugin final : public registry::AdmissionPlugin {
 public:
  HooksPlugin(Hooks& hooks, Phase phase) : hooks_(hooks), phase_(phase) {}

  bool has_hooks(registry::Operation operation, const registry::Target& target) override {
    return hooks_.may_match(operation, target);
  }
  Task<Result<void>> mutate_async(const AdmissionRequest* request,
                                  ReinvocationState* rounds) override {
    if (phase_ == Phase::mutating && request->context->user) return hooks_.mutate(request, rounds);
    return AdmissionPlugin::mutate_async(request, rounds);
  }
  Task<Result<void>> validate_async(const AdmissionRequest* request) override {
    if (phase_ == Phase::validating && request->context->user) return hooks_.validate(request);
    return AdmissionPlugin::validate_async(request);
  }

 private:
  Hooks& hooks_;
  Phase phase_;
};

}  // namespace

ServerAdmission::ServerAdmission(Env env, registry::Registry& registry, Authorizer& authorizer,
                                 FlowControl& flow_control, const Options& options)
    : registry_(registry),
      authorizer_(authorizer),
      flow_control_(flow_control),
      own_node_(options.own_node),
      rules_(options.permission_rules),
      client_(env, registry, options.isolated),
      converter_(env, client_, *this),
      policies_(registry, authorizer, converter_),
      webhooks_(env, registry, authorizer, client_, converter_) {
  rules_.push_back(volume_restore_permissions);
}

Task<Result<void>> ServerAdmission::authorize(const User* user, std::string_view verb,
                                              const registry::Target* target,
                                              const registry::ListOptions* options) {
  Attributes a = attributes_for(verb, *target);
  a.narrow(options ? options->label_selector : "", options ? options->field_selector : "");
  const Authorization result = co_await authorizer_.authorize_in_process(user, &a);
  if (result.allowed()) co_return Result<void>();
  co_return forbidden_error(*user, a);
}

Task<Value> ServerAdmission::review_access(Value review) {
  return answer_access_review(&authorizer_, nullptr, std::move(review));
}

std::vector<std::string> ServerAdmission::failing_webhooks() {
  std::vector<std::string> out = webhooks_.failing();
  std::set<const api::Resource*> seen;  // the storage version stands for its CRD
  for (const api::ResourcePtr& resource : registry_.catalog().custom()) {
    if (!resource->custom->conversion || !seen.insert(resource->custom->stored).second) continue;
    const api::apiextensionsv1::CustomResourceConversion conversion(*resource->custom->conversion);
    const auto failure = client_.failures().describe(conversion.webhook().client_config().json());
    if (!failure) continue;
    out.push_back(fmt::format("the conversion webhook of CustomResourceDefinition {}.{} {}",
                              resource->plural, resource->group, *failure));
  }
  return out;
}

Task<std::shared_ptr<void>> ServerAdmission::acquire_seat(const User* user, std::string_view verb,
                                                          const registry::Target* target,
                                                          std::size_t objects) {
  RequestInfo info{.is_resource = true,
                   .verb = std::string(verb),
                   .group = std::string(target->resource->group),
                   .resource = std::string(target->resource->plural),
                   .ns = target->ns,
                   .subresource = target->subresource};
  FlowControl::Seat seat = co_await flow_control_.enter_in_process(user, std::move(info), objects);
  co_return seat ? std::make_shared<FlowControl::Seat>(std::move(seat)) : nullptr;
}

std::vector<registry::PluginEntry> ServerAdmission::plugins() {
  using Writes = PermissionPlugin::Writes;
  const auto permission = [&](PermissionPlugin::Check check, Writes writes = Writes::changing) {
    return std::make_shared<PermissionPlugin>(authorizer_, std::move(check), writes);
  };
  const auto hooks = []<class Hooks>(Hooks& source, Phase phase) {
    return std::make_shared<HooksPlugin<Hooks>>(source, phase);
  };
  const auto restrict_node = [this](AccessChecks& checks, const AdmissionRequest& request) {
    const User& user = *request.context->user;
    if (user.name == "system:node:" && std::ranges::count(user.groups, "system:nodes") > 0) {
      return Result<void>(forbidden(request, "the node has no name"));
    }
    const std::string node = NodeAuthorizer::node_of(user);
    if (node.empty()) return Result<void>();
    return NodeAuthorizer::check_write(registry_.store(), checks, node, request, node == own_node_);
  };
  std::vector<registry::PluginEntry> out{
      {Plugin::node_restriction,
       std::make_shared<NodeRestrictionPlugin>(authorizer_, restrict_node)},
      {Plugin::authorization,
       permission(std::bind_front(authorize_document, std::ref(authorizer_), std::cref(rules_)))},
      {Plugin::authorization,
       permission(std::bind_front(admit_pod_certificates, std::cref(*registry_.env().clock)))},
      {Plugin::owner_references_permission_enforcement,
       permission(std::bind_front(admit_owners, std::ref(registry_.catalog())))},
      {Plugin::certificate_approval, permission(admit_csr_approval, Writes::all)},
      {Plugin::certificate_signing, permission(admit_csr_signing)},
      {Plugin::certificate_subject_restriction, permission(admit_csr_subject)},
      {Plugin::mutating_admission_policy, hooks(policies_, Phase::mutating)},
      {Plugin::mutating_admission_webhook, hooks(webhooks_, Phase::mutating)},
      {Plugin::validating_admission_policy, hooks(policies_, Phase::validating)},
      {Plugin::validating_admission_webhook, hooks(webhooks_, Phase::validating)}};
  for (const auto& plugin : extensions_) out.push_back({Plugin::extensions, plugin});
  // After the other extensions, because it binds the node's name.
  out.push_back(
      {Plugin::extensions, std::make_shared<NodeCertificatePlugin>(registry_, own_node_)});
  return out;
}

Task<Result<std::vector<Value>>> ServerAdmission::convert(api::ResourcePtr to,
                                                          std::vector<Value> documents) {
  return converter_.convert_with_webhook(std::move(to), std::move(documents));
}

}  // namespace skiff::apiserver
