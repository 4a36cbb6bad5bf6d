// Upstream's metrics of admission webhooks and validating policies. Used on the event loop only.
#pragma once

#include <set>
#include <string>

#include "skiff/controlplane/registry/admission.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::apiserver {

class AdmissionMetrics {
 public:
  explicit AdmissionMetrics(metrics::Registry& registry) : registry_(registry) {}

  struct WebhookCall {
    enum class Outcome : std::uint8_t { allowed, denied, failed, failure_ignored };
    std::string_view name;
    bool mutating = false;
    registry::Operation operation{};
    Outcome outcome = Outcome::allowed;
    int status = 200;  // HTTP
    Duration duration{};
  };
  void record(const WebhookCall& call);

  // A validation that did not hold. `action` is "deny", "warn" or "audit".
  void record_failed_check(std::string_view policy, std::string_view binding,
                           std::string_view action);

 private:
  // Returns the name, or "other" once there are too many: series are never removed.
  std::string label_of(std::string_view name);

  metrics::Registry& registry_;
  std::set<std::string, std::less<>> names_;
};

}  // namespace skiff::apiserver
