#include "admission/metrics.hpp"

#include "admission/admission_review.hpp"
#include "skiff/lib/base/metrics.hpp"

namespace skiff::apiserver {

std::string AdmissionMetrics::label_of(std::string_view name) {
  constexpr std::size_t kMaxNames = 500;
  if (names_.contains(name)) return std::string(name);
  return names_.size() < kMaxNames ? *names_.emplace(name).first : "other";
}

void AdmissionMetrics::record(const WebhookCall& call) {
  using enum WebhookCall::Outcome;
  const std::string name = label_of(call.name), type = call.mutating ? "admit" : "validating";
  const std::string operation(operation_name(call.operation).name.text);
  const std::string code = fmt::to_string(std::min(call.status, 600));
  const bool rejected = call.outcome == denied || call.outcome == failed;
  registry_
      .histogram("apiserver_admission_webhook_admission_duration_seconds",
                 "Latency of admission webhooks in seconds.",
                 {0.005, 0.025, 0.1, 0.5, 1, 2.5, 10, 25},
                 {"name", "type", "operation", "rejected"},
                 {name, type, operation, fmt::to_string(rejected)})
      .observe(std::chrono::duration<double>(call.duration).count());
  registry_
      .counter("apiserver_admission_webhook_request_total", "Calls of admission webhooks.",
               {"name", "type", "operation", "code", "rejected"},
               {name, type, operation, code, fmt::to_string(rejected)})
      .add();
  if (call.outcome == failure_ignored) {
    registry_
        .counter("apiserver_admission_webhook_fail_open_count",
                 "Failed calls of admission webhooks that were ignored.", {"name", "type"},
                 {name, type})
        .add();
  }
  if (!rejected) return;
  const char* error_type = call.outcome == denied ? "no_error" : "calling_webhook_error";
  registry_
      .counter("apiserver_admission_webhook_rejection_count",
               "Requests that an admission webhook denied, or that failed with its call.",
               {"name", "type", "operation", "error_type", "rejection_code"},
               {name, type, operation, error_type, code})
      .add();
}

void AdmissionMetrics::record_failed_check(std::string_view policy, std::string_view binding,
                                           std::string_view action) {
  // A binding's name can be reused for other policies, so the pair counts as one name.
  const bool known = label_of(fmt::format("{}/{}", policy, binding)) != "other";
  registry_
      .counter("apiserver_validating_admission_policy_check_total",
               "Validations of admission policies that did not hold.",
               {"policy", "policy_binding", "error_type", "enforcement_action"},
               {std::string(known ? policy : "other"), std::string(known ? binding : "other"),
                "invalid_error", std::string(action)})
      .add();
}

}  // namespace skiff::apiserver
