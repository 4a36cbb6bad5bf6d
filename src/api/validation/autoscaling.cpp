// Validates HorizontalPodAutoscalers, in the version that they are stored in.
#include <cctype>

#include "skiff/api/feature_gates.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/views/autoscaling_v2.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void check_target_version(FieldErrors& errors, const Path& path,
                          autoscalingv2::CrossVersionObjectReference target, bool needs_group) {
  const std::string& version = target.api_version();
  const std::size_t slash = version.find('/');
  if (slash != version.rfind('/'))
    errors.invalid(child(path, "apiVersion"), version, "must be VERSION or GROUP/VERSION");
  else if (needs_group && (slash == 0 || slash == std::string::npos))
    errors.invalid(child(path, "apiVersion"), version, "apiVersion must specify API group");
}

void check_autoscaler(const Subject& s) {
  const auto spec = autoscalingv2::HorizontalPodAutoscaler(s.doc).spec();
  // Scaling up from zero requires a metric that does not depend on pods.
  bool from_zero = false;
  for (const autoscalingv2::MetricSpec metric : spec.metrics())
    from_zero = from_zero || metric.has_object() || metric.has_external();
  const std::int64_t minimum = from_zero && feature_enabled("HPAScaleToZero") ? 0 : 1;
  if (spec.has_min_replicas() && spec.min_replicas() < minimum)
    s.errors.invalid("spec.minReplicas", spec.min_replicas(),
                     "must be greater than or equal to " + std::to_string(minimum));
  if (spec.max_replicas() < 1)
    s.errors.invalid("spec.maxReplicas", spec.max_replicas(), "must be greater than 0");
  if (spec.max_replicas() < spec.min_replicas())
    s.errors.invalid("spec.maxReplicas", spec.max_replicas(),
                     "must be greater than or equal to `minReplicas`");
  const std::string& kind = spec.scale_target_ref().kind();
  check_target_version(s.errors, "spec.scaleTargetRef", spec.scale_target_ref(),
                       !kind.empty() && kind != "ReplicationController");
}

// `source` is the member of the MetricSpec that holds the target.
void check_metric_target(FieldErrors& errors, const Path& path, autoscalingv2::MetricTarget target,
                         std::string_view source) {
  const bool of_resource = source == "resource" || source == "containerResource";
  const std::string other = of_resource ? "averageUtilization" : "value";
  const bool has_other = source != "pods" && target.json().has(other);
  if (!target.has_average_value() && !has_other)
    errors.required(child(path, "averageValue"), source == "pods" ? "" : "or " + other);
  if (target.has_average_value() && has_other && source != "object")
    errors.forbidden(child(path, "averageValue"), "may not be set together with " + other);
  if (target.has_average_utilization() && target.average_utilization() < 1)
    errors.invalid(child(path, "averageUtilization"), target.average_utilization(),
                   "must be greater than 0");
  for (const char* field : {"value", "averageValue"}) {
    const auto amount = Quantity::parse(target.json()[field].as_string_or("1"));
    if (amount && *amount <= Quantity())
      errors.invalid(child(path, field), target.json()[field], "must be positive");
  }
}

void check_metric(FieldErrors& errors, const Path& path, const Value& part) {
  const autoscalingv2::MetricSpec metric(part);
  std::string source = metric.type().str();
  if (source.empty()) return;  // the schema requires it
  source.front() = static_cast<char>(std::tolower(static_cast<unsigned char>(source.front())));
  for (const Member& m : part.members())
    if (m.value.is_object() && m.name != source)
      errors.forbidden(child(path, m.name), "must populate the given metric source only");
  if (!part[source].is_object())
    return errors.required(child(path, source),
                           "must populate information for the given metric source");
  check_metric_target(errors, child(child(path, source), "target"),
                      autoscalingv2::MetricTarget(part[source]["target"]), source);
  if (metric.has_object())
    check_target_version(errors, child(path, "object.describedObject"),
                         metric.object().described_object(), false);
  if (const std::string& name = metric.container_resource().name(); !name.empty())
    validate_resource_name(errors, child(path, "containerResource.name"), name);
}

void check_scaling_rules(FieldErrors& errors, const Path& path, const Value& part) {
  const autoscalingv2::HPAScalingRules rules(part);
  if (rules.has_tolerance())
    validate_quantity_not_negative(errors, child(path, "tolerance"), rules.tolerance());
}

constexpr KindRule kAutoscalingRules[] = {
    {"io.k8s.api.autoscaling.v2.HorizontalPodAutoscaler", check_autoscaler},
};

constexpr PartRule kAutoscalingPartRules[] = {
    {"io.k8s.api.autoscaling.v2.MetricSpec", check_metric},
    {"io.k8s.api.autoscaling.v2.HPAScalingRules", check_scaling_rules},
};

}  // namespace

std::span<const KindRule> autoscaling_rules() { return kAutoscalingRules; }
std::span<const PartRule> autoscaling_part_rules() { return kAutoscalingPartRules; }

}  // namespace skiff::api
