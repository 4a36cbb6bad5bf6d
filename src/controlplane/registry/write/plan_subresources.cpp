// The subresources scale and token.
#include "core/errors.hpp"
#include "read/read.hpp"
#include "skiff/api/apply.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/authentication.hpp"
#include "skiff/api/editors/autoscaling.hpp"
#include "skiff/api/null_fields.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/text.hpp"
#include "storage/custom_versions.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"
#include "write/managed_fields.hpp"
#include "write/plan.hpp"

namespace skiff::registry {
namespace {

using api::authenticationv1::TokenRequest;
using api::autoscalingv1::Scale;

constexpr std::string_view kReplicas = "replicas";
constexpr std::int64_t kMinTokenSeconds = 600;
constexpr std::int64_t kMaxTokenSeconds = std::int64_t{1} << 32U;
constexpr std::int64_t kDefaultTokenSeconds = 3600;

ItemPtr to_scale(const Target& target, const ItemPtr& item) {
  return scale_of(*target.resource, item);
}

Result<std::int64_t> token_lifetime(TokenRequest request, const std::string& name) {
  const std::int64_t seconds = request.spec().has_expiration_seconds()
                                   ? request.spec().expiration_seconds()
                                   : kDefaultTokenSeconds;
  api::FieldErrors problems;
  if (seconds < kMinTokenSeconds) {
    problems.invalid("spec.expirationSeconds", seconds,
                     "may not specify a duration less than 10 minutes");
  } else if (seconds > kMaxTokenSeconds) {
    problems.invalid("spec.expirationSeconds", seconds,
                     "may not specify a duration larger than 2^32 seconds");
  }
  if (!problems.empty()) return problems.to_error("authentication.k8s.io", "TokenRequest", name);
  return seconds;
}

// The request may name the ServiceAccount, so that one that was recreated gets no token.
Result<void> check_account(TokenRequest request, const ServiceAccountClaims& claims) {
  if (!request.name().empty() && request.name() != claims.name) {
    api::FieldErrors problems;
    problems.invalid("metadata.name", request.name(), "must match the service account name");
    return problems.to_error("authentication.k8s.io", "TokenRequest", claims.name);
  }
  if (request.uid().empty() || request.uid() == claims.uid) return {};
  return Error{Code::conflict, "the UID in the token request (" + request.uid() +
                                   ") does not match the UID of the service account (" +
                                   claims.uid + ")"};
}

// A token may be bound to a Pod, Secret or Node, and is then valid only while that object exists.
Result<void> bind_token(const Core& core, const Target& target,
                        api::authenticationv1::BoundObjectReference reference,
                        ServiceAccountClaims& claims) {
  const auto& kind = reference.kind();
  if (!reference.is_set()) return {};
  claims.bound_kind = kind;
  claims.bound_name = reference.name();
  const bool node = kind == "Node";
  const std::string_view plural = kind == "Pod" ? "pods" : kind == "Secret" ? "secrets" : "nodes";
  const bool core_group = reference.api_version().find('/') == std::string::npos;
  if (!core_group || (kind != "Pod" && kind != "Secret" && !node)) {
    return bad_request("cannot bind token for serviceaccount \"" + target.name +
                       "\" to an object of kind " + kind + "; it must be a Pod, Secret or Node");
  }
  if (claims.bound_name.empty()) return bad_request("spec.boundObjectRef needs a name");
  const api::Resource& resource = *api::find_resource("", "v1", plural);
  const ItemPtr item =
      core.find("", plural, node ? std::string_view() : target.ns, claims.bound_name);
  if (!item) return errors::not_found(resource, claims.bound_name);
  const ObjectPtr bound = object_of(item);
  claims.bound_uid = bound->uid();
  const auto& uid = reference.uid();
  if (!uid.empty() && uid != claims.bound_uid) {
    return errors::conflict("", kind, claims.bound_name,
                            "the UID in the bound object reference (" + uid +
                                ") does not match the UID in record. The object might have been "
                                "deleted and then recreated");
  }
  if (kind != "Pod") return {};
  const auto pod = api::corev1::Pod(bound->root()).spec();
  if (pod.service_account_name() != target.name) {
    return bad_request("cannot bind token for serviceaccount \"" + target.name +
                       "\" to pod running with different serviceaccount name.");
  }
  claims.node_name = pod.node_name();
  if (const ItemPtr node_item = core.find("", "nodes", "", claims.node_name)) {
    claims.node_uid = object_of(node_item)->uid();
  }
  return {};
}

// As upstream, a patch finds this count in the Scale of an object that has none.
constexpr std::int64_t kNoReplicas = INT32_MIN;

Error missing_replicas(const api::Resource& resource) {
  return bad_request(fmt::format("the spec replicas field \".{}\" cannot be empty",
                                 join(replicas_path(resource), ".")));
}

}  // namespace

Result<Value> scale_to_patch(const api::Resource& served, const ItemPtr& item) {
  SKIFF_TRY(const bool has_count, has_replicas(served, item));
  Value scale = object_of(scale_of(served, item))->root();
  if (!has_count) api::edit<Scale>(scale).spec().set_replicas(kNoReplicas);
  return scale;
}

Result<void> apply_scale(const Target& target, const WriteContext& context, const Value& request,
                         Plan& plan) {
  SKIFF_TRY(const bool has_count, has_replicas(*target.resource, plan.replaces));
  SKIFF_CHECK(apply_to_scale(target, context, request, plan));
  if (!has_count && Scale(request).spec().json()[kReplicas].is_null())
    return missing_replicas(*target.resource);
  return {};
}

Result<void> finish_scale(Call& call, const Write& write, Plan& plan) {
  const Target& target = write.target;
  const ItemPtr& item = plan.replaces;
  const std::int64_t replicas = Scale(plan.document).spec().replicas();
  SKIFF_TRY(const bool has_count, has_replicas(*target.resource, item));
  if (!has_count && replicas == kNoReplicas) return missing_replicas(*target.resource);
  if (!target.resource->custom) {
    api::FieldErrors problems;
    api::validate_metadata(*target.resource, plan.document, nullptr, problems);
    if (replicas < 0)
      problems.invalid("spec.replicas", replicas, "must be greater than or equal to 0");
    if (!problems.empty()) return problems.to_error("autoscaling", "Scale", target.name);
  }
  const ObjectPtr old = object_of(item);
  Value doc = old->root();
  Value* at = &doc;
  for (const std::string& name : replicas_path(*target.resource)) at = &at->member(name);
  const bool same = at->is_int() && at->as_int() == replicas;
  const bool reduces = at->is_int() && replicas < at->as_int();
  const bool same_owners =
      !plan.managed_fields ||
      api::equal_ignoring_timestamps(*plan.managed_fields, managed_fields_of(*item));
  if (same && same_owners) plan.managed_fields = std::string(managed_fields_of(*item));
  if (same && same_owners && is_stored_as_read(call.resource, plan)) {
    plan.response = scale_of(*target.resource, item);
    return {};
  }
  if (!same) {
    *at = replicas;
    edit_metadata(doc).set_generation(api::object_meta(doc).generation() + 1);
  }
  if (!same && target.resource->custom) {
    SKIFF_CHECK(check_document(call, doc, &old->root()));
    // The schema may lack the path, or have defaults in a parent that the count has created.
    SKIFF_CHECK(offload([&] { return api::decode(*call.resource.type, doc, nullptr); }));
    if (is_storage_version(call.resource)) SKIFF_CHECK(set_defaults(call.resource, doc));
  }
  store::Op op = put_op(call.resource, item->key, doc, managed_fields_after(plan), item->modified);
  if (!reduces) SKIFF_CHECK(check_memory(call, op, plan));
  plan.op = std::move(op);
  plan.render = to_scale;
  return {};
}

namespace {

Result<void> finish_token(Call& call, const Write& write, Plan& plan) {
  const Target& target = write.target;
  const Core& core = call.core;
  const ItemPtr& account = plan.replaces;
  if (!account) return errors::not_found(*target.resource, target.name);  // after admission
  const TokenRequest request(plan.document);
  ServiceAccountClaims claims;
  claims.ns = target.ns;
  claims.name = target.name;
  claims.uid = object_of(account)->uid();
  SKIFF_CHECK(check_account(request, claims));
  SKIFF_TRY(claims.expiration_seconds, token_lifetime(request, target.name));
  claims.audiences = api::to_vector(request.spec().audiences());
  SKIFF_CHECK(bind_token(core, target, request.spec().bound_object_ref(), claims));
  SKIFF_TRY(const IssuedToken issued, core.options.tokens->issue(claims));

  Value response;
  const auto out = api::edit<TokenRequest>(response);
  out.set_kind("TokenRequest").set_api_version("authentication.k8s.io/v1");
  if (request.metadata().is_set()) out.set_metadata(request.metadata());
  const auto metadata = out.metadata().set_name(target.name).set_namespace(target.ns);
  metadata.set_uid(claims.uid).set_creation_timestamp(core.now());
  if (request.spec().json().is_object()) out.set_spec(request.spec());
  out.spec().set_audiences(issued.audiences).set_expiration_seconds(claims.expiration_seconds);
  out.status().set_token(issued.token).set_expiration_timestamp(format_time(issued.expires));
  api::add_null_fields(response);
  plan.response = make_item(account->key, api::to_json(response), 0, 0);
  return {};
}

}  // namespace

Result<void> draft_token(Core& core, Write& write, const WriteContext& context, Plan& plan) {
  const Target& target = write.target;
  plan.replaces = core.find("", "serviceaccounts", target.ns, target.name);
  if (!core.options.tokens) {
    return Error{Code::not_found, "the server could not find the requested resource"};
  }
  plan.operation = Operation::create;
  plan.content = Content::request;
  plan.document = std::move(write.object);
  plan.finish = finish_token;
  if (!TokenRequest(plan.document).spec().has_expiration_seconds())
    api::edit<TokenRequest>(plan.document).spec().set_expiration_seconds(kDefaultTokenSeconds);
  return track_unstored_fields(core, target, context, plan.document);
}

}  // namespace skiff::registry
