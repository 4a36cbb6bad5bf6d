#include "admission/webhooks.hpp"

#include <fmt/format.h>
#include "admission/admission_review.hpp"
#include "common/status.hpp"
#include "skiff/api/editors/admission.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/views/admissionregistration.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

namespace admissionv1 = api::admissionv1;
namespace metav1 = api::metav1;

using api::Value;
using registry::AdmissionRequest;

namespace admissionregistrationv1 = api::admissionregistrationv1;

constexpr std::string_view kReview = "AdmissionReview";

constexpr std::string_view kMutating =
    "/admissionregistration.k8s.io/mutatingwebhookconfigurations/";
constexpr std::string_view kValidating =
    "/admissionregistration.k8s.io/validatingwebhookconfigurations/";

// Also for a ValidatingWebhook, which lacks only reinvocationPolicy.
WebhookPtr compile(admissionregistrationv1::MutatingWebhook hook,
                   const std::string& configuration) {
  auto out = std::make_shared<Webhook>();
  out->name = hook.name();
  out->configuration = configuration;
  out->rules = WriteRule::parse(hook.rules());
  out->set_match_criteria(hook.match_policy(), hook.namespace_selector(), hook.object_selector());
  out->fails_closed = hook.failure_policy() != admissionregistrationv1::FailurePolicyType::kIgnore;
  out->reinvoke_if_needed =
      hook.reinvocation_policy() == admissionregistrationv1::ReinvocationPolicyType::kIfNeeded;
  const auto effects = hook.side_effects();
  out->supports_dry_run = effects == admissionregistrationv1::SideEffectClass::kNone ||
                          effects == admissionregistrationv1::SideEffectClass::kNoneOnDryRun;
  out->timeout = std::chrono::seconds(hook.has_timeout_seconds() ? hook.timeout_seconds() : 10);
  out->client_config = hook.client_config().json();
  out->review_version = review_version(hook.admission_review_versions().json());
  for (const auto c : hook.match_conditions()) {
    auto program = api::cel::Program::compile(
        c.expression(), {"object", "oldObject", "request", "namespaceObject", "authorizer"});
    if (program) out->conditions.push_back(std::move(*program));  // validation rejects invalid ones
  }
  return out;
}

// For an Invalid error, kubectl prints the details instead of the message.
std::shared_ptr<const ErrorDetails> details_of(metav1::StatusDetails reported) {
  if (!reported.json().is_object()) return nullptr;
  auto out = std::make_shared<ErrorDetails>();
  out->group = reported.group();
  out->kind = reported.kind();
  out->name = reported.name();
  out->uid = reported.uid();
  out->retry_after_seconds = reported.retry_after_seconds();
  for (const auto cause : reported.causes()) {
    out->causes.push_back({cause.reason(), cause.message(), cause.field()});
  }
  return out;
}

int denial_code(metav1::Status status) {
  return status.code() >= 400 && status.code() <= 999 ? status.code() : 400;
}

Error webhook_denial(const Webhook& hook, metav1::Status status) {
  const auto& message = status.message();
  const auto& reason = status.reason();
  std::string text = "admission webhook \"" + hook.name + "\" denied the request";
  if (!message.empty()) {
    text += ": " + message;
  } else if (!reason.empty()) {
    text += ": " + reason;
  } else {
    text += " without explanation";
  }
  return with_status({Code::bad_request, std::move(text), details_of(status.details())},
                     denial_code(status), reason);
}

Error webhook_failure(const Webhook& hook, const std::string& reason) {
  return registry::internal_error("failed calling webhook \"" + hook.name + "\": " + reason);
}

// Returns the review's response, after checking that it matches the request.
Result<Value> response_in(AdmissionReview review, const Webhook& hook, const std::string& uid,
                          bool mutating) {
  const auto invalid_response = [](const std::string& reason) {
    return Error{Code::internal, "received invalid webhook response: " + reason};
  };
  const AdmissionResponse response = review.response();
  if (!response.json().is_object()) return invalid_response("webhook response was absent");
  const auto &kind = review.kind(), &version = review.api_version();
  const std::string expected = fmt::format("admission.k8s.io/{}", hook.review_version);
  const bool is_v1 = hook.review_version == "v1";
  // A response in v1beta1 may leave out its type, or name that of v1.
  const bool is_known = version.empty() || version == expected || version == "admission.k8s.io/v1";
  if (is_v1 ? kind != kReview || version != expected
            : !is_known || (!kind.empty() && kind != kReview)) {
    return invalid_response("expected webhook response of " + expected +
                            ", Kind=AdmissionReview, got " + version + ", Kind=" + kind);
  }
  if (!is_v1) return response.json();
  if (response.uid() != uid) {
    return invalid_response(
        fmt::format(R"(expected response.uid="{}", got "{}")", uid, response.uid()));
  }
  const bool has_patch = !response.patch().empty();
  if (!has_patch && !response.has_patch_type()) return response.json();
  if (!mutating) {
    return invalid_response(fmt::format("validating webhook may not return response.{}",
                                        has_patch ? "patch" : "patchType"));
  }
  if (!has_patch)
    return invalid_response("webhook returned response.patchType but not response.patch");
  if (response.patch_type().empty())
    return invalid_response("webhook returned response.patch but not response.patchType");
  return response.json();
}

// Returns null if the response has no patch.
Result<Value> patch_in(AdmissionResponse response, const Webhook& hook) {
  if (response.patch().empty()) return Value();
  SKIFF_TRY(const std::string text, base64_decode(response.patch()));
  SKIFF_TRY(Value patch, api::parse_stored_json(text));
  if (!patch.is_array() && !patch.is_null()) return bad_request("the patch is not a list");
  const admissionv1::PatchType type = response.patch_type();
  if (!patch.empty() && hook.review_version == "v1" && type != admissionv1::PatchType::kJSONPatch)
    return bad_request("unsupported patch type \"" + type.str() + '"');
  return patch;
}

Value review_of(const Webhook& hook, const VersionedAttributes& versioned,
                const AdmissionRequest& request, const std::string& uid) {
  Value out;
  const auto review = api::edit<AdmissionReview>(out);
  review.set_kind(kReview).set_api_version("admission.k8s.io/" + hook.review_version);
  const Value attributes = request_document(*versioned.resource, request);
  review.set_request(admissionv1::AdmissionRequest(attributes));
  review.request().set_uid(uid).set_object(as_sent(versioned.object));
  review.request().set_old_object(as_sent(versioned.old));
  return out;
}

}  // namespace

void Webhooks::apply(const store::Item& item, bool erased) {
  if (!item.key.starts_with(kMutating) && !item.key.starts_with(kValidating)) return;
  by_key_.erase(item.key);
  const auto parsed = erased ? Result<Value>(Value()) : registry::parse_item(item);
  if (!parsed) return;
  std::vector<WebhookPtr> hooks;
  for (const auto hook :
       admissionregistrationv1::MutatingWebhookConfiguration(*parsed).webhooks()) {
    hooks.push_back(compile(hook, api::object_meta(*parsed).name()));
  }
  if (!hooks.empty()) by_key_.emplace(item.key, std::move(hooks));
}

void Webhooks::refresh() {
  const auto clear = [&] { by_key_.clear(); };
  mirror_.catch_up(clear, [&](const store::Item& item, bool erased) { apply(item, erased); });
}

bool Webhooks::may_match(registry::Operation operation, const registry::Target& target) {
  refresh();
  if (by_key_.empty() || !target.resource || is_exempt_from_webhooks(*target.resource))
    return false;
  for (const auto& [key, hooks] : by_key_) {
    for (const WebhookPtr& hook : hooks) {
      if (hook->may_match(operation, target, registry_.catalog())) return true;
    }
  }
  return false;
}

std::vector<WebhookPtr> Webhooks::with_key_prefix(std::string_view prefix) {
  refresh();
  std::vector<WebhookPtr> out;
  for (const auto& [key, hooks] : by_key_) {
    if (key.starts_with(prefix)) out.insert(out.end(), hooks.begin(), hooks.end());
  }
  return out;
}

std::vector<std::string> Webhooks::failing() {
  std::vector<std::string> out;
  for (const std::string_view prefix : {kMutating, kValidating}) {
    for (const WebhookPtr& hook : with_key_prefix(prefix)) {
      const auto failure = client_.failures().describe(hook->client_config);
      if (!failure) continue;
      out.push_back(fmt::format("webhook {} of {}WebhookConfiguration {} (failurePolicy {}) {}",
                                hook->name, prefix == kMutating ? "Mutating" : "Validating",
                                hook->configuration, hook->fails_closed ? "Fail" : "Ignore",
                                *failure));
    }
  }
  return out;
}

struct Webhooks::WebhookCall {
  WebhookPtr hook;
  const AdmissionRequest* request = nullptr;
  bool mutating = false;
  int round = 0;
  std::size_t index = 0;  // among all mutating webhooks, or the validating ones that match

  VersionedAttributes versioned;
  Value response;  // null where a failure was ignored
  bool changed = false;

  void annotate(std::string_view what, std::string value) const {
    request->context->annotate(
        fmt::format("{}.webhook.admission.k8s.io/round_{}_index_{}", what, round, index),
        std::move(value));
  }
  void ignore_failure(const Error& error) const {
    log::warn("apiserver", "admission webhook failed; continuing because failurePolicy is Ignore",
              {{"webhook", hook->name}, {"error", error}});
    annotate(mutating ? "failed-open.mutation" : "failed-open.validating", hook->name);
  }
  Value audit_annotation() const {
    Value out;
    api::edit<admissionv1::WebhookAuditAnnotation>(out)
        .set_configuration(hook->configuration)
        .set_webhook(hook->name);
    return out;
  }
};

// Sets call->versioned if the webhook is to be called.
Task<Result<bool>> Webhooks::matches(WebhookCall* call) {
  const Webhook& hook = *call->hook;
  const AdmissionRequest& request = *call->request;
  SKIFF_CO_TRY(const api::ResourcePtr resource, hook.matched_resource(registry_, request));
  if (!resource) co_return false;
  if (client_.isolated()) {
    request.context->warn("this copy has skipped the admission webhook \"" + hook.name + "\"");
    co_return false;
  }
  AdmissionPacer pacer(registry_.pacer());
  co_await pacer.account_copies(&request);
  SKIFF_CO_TRY(call->versioned, co_await converter_.versioned_attributes(resource, &request));
  if (hook.conditions.empty()) co_return true;
  RequestExpressions expressions(registry_, authorizer_, call->versioned, request, pacer);
  const auto matched = co_await expressions.all_match(&hook.conditions);
  SKIFF_CO_CHECK(expressions.status());
  if (!matched && hook.fails_closed) co_return forbidden(request, matched.error().message);
  co_return matched ? *matched : false;
}

Task<Result<void>> Webhooks::call_webhook(WebhookCall* call) {
  const Webhook& hook = *call->hook;
  const AdmissionRequest& request = *call->request;
  if (request.dry_run() && !hook.supports_dry_run) {
    co_return bad_request("admission webhook \"" + hook.name + "\" does not support dry run");
  }
  const TimePoint deadline = request.context->deadline;
  const Duration timeout = std::min(hook.timeout, deadline - env_.clock->now());
  if (timeout <= Duration::zero()) co_return request_timed_out();
  const std::string uid = env_.random->uuid();
  Value review = review_of(hook, call->versioned, request, uid);
  Duration* const waited = request.context->waited;
  const TimePoint begin = env_.clock->now();
  const TimePoint origin = begin - (waited ? *waited : Duration());
  WebhookCredentials* credentials =
      call->mutating ? &mutating_credentials_ : &validating_credentials_;
  Result<Value> response =
      co_await client_.call(hook.client_config, std::move(review), timeout, credentials);
  if (waited) *waited = std::max(*waited, env_.clock->now() - origin);  // calls can overlap
  if (registry::WebhookLatency* latency = request.context->webhook_latency) {
    const Duration took = env_.clock->now() - begin;
    if (call->mutating) {
      latency->mutating += took;
    } else {
      latency->validating = std::max(latency->validating, took);
    }
  }
  using enum AdmissionMetrics::WebhookCall::Outcome;
  const auto record = [&](auto outcome, int status) {
    metrics_.record(
        {hook.name, call->mutating, request.operation, outcome, status, env_.clock->now() - begin});
  };
  if (!response && env_.clock->now() >= deadline) {
    record(failed, http_status(Code::timeout));
    co_return request_timed_out();
  }
  if (response) {
    response = response_in(AdmissionReview(*response), hook, uid, call->mutating);
    if (!response) client_.failures().record(hook.client_config, response.error());
  }
  if (!response) {
    record(hook.fails_closed ? failed : failure_ignored, http_status(Code::unavailable));
    if (hook.fails_closed) co_return webhook_failure(hook, response.error().message);
    call->ignore_failure(response.error());
    co_return Result<void>();
  }
  call->response = std::move(*response);
  const AdmissionResponse reply(call->response);
  for (const auto& warning : reply.warnings()) request.context->warn(warning);
  for (const api::Member& m : reply.audit_annotations().members()) {
    // As upstream, a key that is no qualified name is dropped.
    const std::string key = hook.name + "/" + std::string(m.name);
    if (api::LabelSelector::check({key, api::LabelSelector::Operator::exists, {}}))
      request.context->annotate(key, m.value.as_string());
  }
  record(reply.allowed() ? allowed : denied, reply.allowed() ? 200 : denial_code(reply.status()));
  if (!reply.allowed()) co_return webhook_denial(hook, reply.status());
  co_return Result<void>();
}

Task<Result<void>> Webhooks::apply_response_patch(WebhookCall* call) {
  const Result<Value> decoded = patch_in(AdmissionResponse(call->response), *call->hook);
  // This counts as a failed call. The later errors fail the write whatever the failurePolicy is.
  if (!decoded) {
    if (call->hook->fails_closed) co_return decoded.error();
    call->ignore_failure(decoded.error());
    co_return Result<void>();
  }
  const Value& patch = *decoded;
  if (patch.empty()) co_return Result<void>();
  if (!call->request->object) co_return bad_request("this operation has no object to patch");
  const Value before = call->versioned.object;
  Value next = as_sent(before);
  SKIFF_CO_CHECK(api::json_patch(next, patch));
  SKIFF_CO_CHECK(
      call->versioned.accept_mutation(std::move(next), VersionedAttributes::UnknownFields::drop));
  Value annotation = call->audit_annotation();
  api::edit<admissionv1::WebhookAuditAnnotation>(annotation)
      .set_patch(patch)
      .set_patch_type(admissionv1::PatchType::kJSONPatch);
  call->annotate("patch", api::to_json(annotation));
  if (call->versioned.object == before) co_return Result<void>();
  SKIFF_CO_CHECK(co_await converter_.convert_back(std::move(call->versioned), call->request));
  call->changed = true;
  co_return Result<void>();
}

Task<Result<void>> Webhooks::mutate(const AdmissionRequest* request, ReinvocationState* rounds) {
  const std::vector<WebhookPtr> hooks = with_key_prefix(kMutating);
  for (std::size_t i = 0; i < hooks.size(); ++i) {
    const std::string id = "webhook/" + hooks[i]->configuration + "/" + hooks[i]->name;
    if (!rounds->should_run(id)) continue;
    WebhookCall call{hooks[i], request, true, rounds->round(), i};
    SKIFF_CO_TRY(const bool matched, co_await matches(&call));
    if (!matched) continue;
    Result<void> result = co_await call_webhook(&call);
    if (result) {
      const Result<void> patched = co_await apply_response_patch(&call);
      if (!patched && patched.error().reason == kNamespaceChanged) {
        result = bad_request(patched.error().message);
      } else if (!patched) {
        client_.failures().record(call.hook->client_config, patched.error());
        result = webhook_failure(*call.hook, patched.error().message);
      }
    }
    if (call.changed) rounds->record_change();
    Value annotation = call.audit_annotation();
    api::edit<admissionv1::WebhookAuditAnnotation>(annotation).set_mutated(call.changed);
    call.annotate("mutation", api::to_json(annotation));
    if (call.hook->reinvoke_if_needed) rounds->request_reinvocation(id);
    SKIFF_CO_CHECK(result);
  }
  co_return Result<void>();
}

Task<void> Webhooks::call_into(WebhookCall* call, Result<void>* result) {
  *result = co_await contain(env_, "apiserver", call->hook->name, call_webhook(call));
}

Task<Result<void>> Webhooks::validate(const AdmissionRequest* request) {
  std::vector<WebhookCall> calls;
  const std::vector<WebhookPtr> hooks = with_key_prefix(kValidating);
  for (const WebhookPtr& hook : hooks) {  // none is called if matching fails for one
    WebhookCall call{hook, request, false, 0, calls.size()};
    SKIFF_CO_TRY(const bool matched, co_await matches(&call));
    if (matched) calls.push_back(std::move(call));
  }
  std::vector<Result<void>> results(calls.size());
  TaskGroup group(env_.executor);
  for (WebhookCall& call : calls)
    group.spawn("webhook " + call.hook->name, call_into(&call, &results[call.index]));
  co_await group.join();
  for (const Result<void>& v : results) {
    if (!v) co_return v;
  }
  co_return Result<void>();
}

}  // namespace skiff::apiserver
