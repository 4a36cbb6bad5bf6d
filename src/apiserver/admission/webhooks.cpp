#include "admission/webhooks.hpp"

#include <fmt/format.h>
#include "admission/admission_review.hpp"
#include "common/status.hpp"
#include "skiff/api/editors/admission.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/base/contain.hpp"
#include "skiff/base/fan_out.hpp"
#include "skiff/base/text.hpp"

namespace skiff::apiserver {
namespace {

namespace admissionv1 = api::admissionv1;
namespace metav1 = api::metav1;

using api::Value;
using registry::AdmissionRequest;

constexpr std::string_view kReview = "AdmissionReview";

Code code_of(metav1::Status status) {
  std::optional<Code> found;
  for (int i = 0; i < static_cast<int>(Code::canceled); ++i) {
    const auto code = static_cast<Code>(i);
    if (http_status(code) != status.code()) continue;
    found = code;
    if (reason_of(code) == status.reason()) break;
  }
  return found.value_or(Code::bad_request);
}

// For an Invalid error, kubectl prints the details instead of the message.
std::shared_ptr<const ErrorDetails> details_of(metav1::StatusDetails reported) {
  if (!reported.json().is_object()) return nullptr;
  auto out = std::make_shared<ErrorDetails>();
  out->group = reported.group();
  out->kind = reported.kind();
  out->name = reported.name();
  for (const auto cause : reported.causes()) {
    out->causes.push_back({cause.reason(), cause.message(), cause.field()});
  }
  return out;
}

Error denied(const Webhook& hook, metav1::Status status) {
  const std::string& message = status.message();
  const std::string& reason = status.reason();
  std::string text = "admission webhook \"" + hook.name + "\" denied the request";
  if (!message.empty()) {
    text += ": " + message;
  } else if (!reason.empty()) {
    text += ": " + reason;
  } else {
    text += " without explanation";
  }
  return {code_of(status), std::move(text), details_of(status.details())};
}

Error failed(const Webhook& hook, const std::string& reason) {
  return {Code::internal,
          "Internal error occurred: failed calling webhook \"" + hook.name + "\": " + reason};
}

// Returns the review's response, after checking that it matches the request.
Result<Value> response_in(AdmissionReview review, const Webhook& hook, const std::string& uid,
                          bool mutating) {
  const auto wrong = [](const std::string& reason) {
    return Error{Code::internal, "received invalid webhook response: " + reason};
  };
  const AdmissionResponse response = review.response();
  if (!response.json().is_object()) return wrong("webhook response was absent");
  if (hook.review_version != "v1") return response.json();  // v1beta1 requires no further checks
  if (response.uid() != uid) {
    return wrong(fmt::format(R"(expected response.uid="{}", got "{}")", uid, response.uid()));
  }
  const std::string &kind = review.kind(), &version = review.api_version();
  if (kind != kReview || version != "admission.k8s.io/v1") {
    return wrong("expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview, got " +
                 version + ", Kind=" + kind);
  }
  if (response.patch().empty()) return response.json();
  if (!mutating) return wrong("validating webhook may not return response.patch");
  const admissionv1::PatchType type = response.patch_type();
  if (type.empty()) return wrong("webhook returned response.patch but not response.patchType");
  if (type != admissionv1::PatchType::kJSONPatch)
    return wrong("unsupported patch type \"" + type.str() + '"');
  return response.json();
}

Value review_of(const Webhook& hook, const VersionedAttributes& shown,
                const AdmissionRequest& request, const std::string& uid) {
  Value out;
  const auto review = api::edit<AdmissionReview>(out);
  review.set_kind(kReview).set_api_version("admission.k8s.io/" + hook.review_version);
  const Value attributes = request_document(*shown.requested_resource, request);
  review.set_request(admissionv1::AdmissionRequest(attributes));
  review.request().set_uid(uid).set_object(shown.object).set_old_object(shown.old);
  return out;
}

}  // namespace

struct Webhooks::WebhookCall {
  WebhookPtr hook;
  const AdmissionRequest* request = nullptr;
  bool mutating = false;
  int round = 0;
  std::size_t index = 0;  // among all mutating or all validating webhooks

  bool called = false;
  VersionedAttributes shown;
  Value response;  // null where a failure was ignored
  bool changed = false;

  void annotate(std::string_view what, std::string value) const {
    request->context->annotate(
        fmt::format("{}.webhook.admission.k8s.io/round_{}_index_{}", what, round, index),
        std::move(value));
  }
  Value audit_annotation() const {
    Value out;
    api::edit<admissionv1::WebhookAuditAnnotation>(out)
        .set_configuration(hook->configuration)
        .set_webhook(hook->name);
    return out;
  }
};

Task<Result<void>> Webhooks::call_webhook(WebhookCall* q) {
  const Webhook& hook = *q->hook;
  const AdmissionRequest& request = *q->request;
  const api::ResourcePtr requested_resource = hook.matched_resource(registry_, request);
  if (!requested_resource) co_return Result<void>();
  AdmissionPace pace(registry_.pacer());
  co_await pace.account_copies(&request);
  SKIFF_CO_TRY(q->shown, co_await converter_.versioned_attributes(requested_resource, &request));
  if (!hook.conditions.empty()) {
    RequestExpressions expressions(registry_, authorizer_, q->shown, request, pace);
    const auto wanted = co_await expressions.all_match(&hook.conditions);
    SKIFF_CO_CHECK(expressions.status());
    if (!wanted && hook.fails_closed)
      co_return rejection(request, Code::forbidden, wanted.error().message);
    if (!wanted || !*wanted) co_return Result<void>();
  }
  if (request.dry_run() && !hook.dry_run) {
    co_return Error{Code::bad_request,
                    "admission webhook \"" + hook.name + "\" does not support dry run"};
  }
  q->called = true;
  const std::string uid = env_.random->uuid();
  Value review = review_of(hook, q->shown, request, uid);
  Result<Value> response = co_await client_.call(hook.client, std::move(review), hook.timeout);
  if (response) response = response_in(AdmissionReview(*response), hook, uid, q->mutating);
  if (!response) {
    if (hook.fails_closed) co_return failed(hook, response.error().message);
    log::warn("apiserver", "admission webhook failed; continuing because failurePolicy is Ignore",
              {{"webhook", hook.name}, {"error", response.error()}});
    q->annotate(q->mutating ? "failed-open.mutation" : "failed-open.validating", hook.name);
    co_return Result<void>();
  }
  q->response = std::move(*response);
  const AdmissionResponse reply(q->response);
  for (const std::string& warning : reply.warnings()) request.context->warn(warning);
  for (const api::Member& m : reply.audit_annotations().members()) {
    request.context->annotate(hook.name + "/" + std::string(m.name), m.value.as_string());
  }
  if (!reply.allowed()) co_return denied(hook, reply.status());
  co_return Result<void>();
}

Task<Result<void>> Webhooks::apply_response_patch(WebhookCall* q) {
  const std::string& encoded = AdmissionResponse(q->response).patch();
  if (encoded.empty()) co_return Result<void>();
  SKIFF_CO_TRY(const std::string text, base64_decode(encoded));
  SKIFF_CO_TRY(const Value patch, api::parse_json(text));
  if (patch.empty() || !q->request->object) co_return Result<void>();
  const Value before = q->shown.object;
  Value next = before;
  SKIFF_CO_CHECK(api::json_patch(next, patch));
  SKIFF_CO_CHECK(q->shown.accept_mutation(std::move(next)));
  Value note = q->audit_annotation();
  api::edit<admissionv1::WebhookAuditAnnotation>(note).set_patch(patch).set_patch_type(
      admissionv1::PatchType::kJSONPatch);
  q->annotate("patch", api::to_json(note));
  if (q->shown.object == before) co_return Result<void>();
  SKIFF_CO_CHECK(co_await converter_.convert_back(std::move(q->shown), q->request));
  q->changed = true;
  co_return Result<void>();
}

Task<Result<void>> Webhooks::mutate(const AdmissionRequest* request, ReinvocationState* rounds) {
  const std::vector<WebhookPtr> hooks = rules_.mutating();
  for (std::size_t i = 0; i < hooks.size(); ++i) {
    const std::string who = "webhook/" + hooks[i]->configuration + "/" + hooks[i]->name;
    if (!rounds->should_run(who)) continue;
    WebhookCall q{hooks[i], request, true, rounds->round(), i};
    Result<void> verdict = co_await call_webhook(&q);
    if (verdict) {
      const Result<void> patched = co_await apply_response_patch(&q);
      if (!patched && q.hook->fails_closed) verdict = failed(*q.hook, patched.error().message);
    }
    if (q.changed) rounds->record_change();
    if (q.called) {
      Value note = q.audit_annotation();
      api::edit<admissionv1::WebhookAuditAnnotation>(note).set_mutated(q.changed);
      q.annotate("mutation", api::to_json(note));
      if (q.hook->reinvoke_if_needed) rounds->request_reinvocation(who);
    }
    SKIFF_CO_CHECK(verdict);
  }
  co_return Result<void>();
}

Task<void> Webhooks::call_into(WebhookCall* request, Result<void>* verdict) {
  auto pending_call = contain(env_, "apiserver", request->hook->name, call_webhook(request));
  *verdict = co_await std::move(pending_call);
}

Task<Result<void>> Webhooks::validate(const AdmissionRequest* request) {
  std::vector<WebhookCall> calls;
  for (const WebhookPtr& hook : rules_.validating())
    calls.push_back({hook, request, false, 0, calls.size()});
  std::vector<Result<void>> verdicts(calls.size());
  TaskGroup group(env_.executor);
  for (WebhookCall& q : calls)
    group.spawn("webhook " + q.hook->name, call_into(&q, &verdicts[q.index]));
  co_await wait_for_all(&group);
  for (const Result<void>& v : verdicts) {
    if (!v) co_return v;
  }
  co_return Result<void>();
}

}  // namespace skiff::apiserver
