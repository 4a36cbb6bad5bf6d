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
  constexpr Releases kChecksVersion = Releases::since(34);
  if (!kChecksVersion.in_effect()) return;
  const auto& version = target.api_version();
  const std::size_t slash = version.find('/');
  if (slash != version.rfind('/'))
    errors.invalid(child(path, "apiVersion"), version, "must be VERSION or GROUP/VERSION");
  else if (needs_group && (slash == 0 || slash == std::string::npos))
    errors.invalid(child(path, "apiVersion"), version, "apiVersion must specify API group");
}

void check_autoscaler(const Subject& s) {
  const auto spec = autoscalingv2::HorizontalPodAutoscaler(s.doc).spec();
  // Scaling up from zero requires a metric that does not depend on pods.
  bool can_scale_from_zero = false;
  for (const autoscalingv2::MetricSpec metric : spec.metrics())
    can_scale_from_zero = can_scale_from_zero || metric.has_object() || metric.has_external();
  const std::int64_t minimum = can_scale_from_zero && feature_enabled("HPAScaleToZero") ? 0 : 1;
  if (spec.has_min_replicas() && spec.min_replicas() < minimum)
    s.errors.invalid("spec.minReplicas", spec.min_replicas(),
                     fmt::format("must be greater than or equal to {}", minimum));
  if (spec.max_replicas() < 1)
    s.errors.invalid("spec.maxReplicas", spec.max_replicas(), "must be greater than 0");
  if (spec.max_replicas() < spec.min_replicas())
    s.errors.invalid("spec.maxReplicas", spec.max_replicas(),
                     "must be greater than or equal to `minReplicas`");
  const auto& kind = spec.scale_target_ref().kind();
  check_target_version(s.errors, "spec.scaleTargetRef", spec.scale_target_ref(),
                       !kind.empty() && kind != "ReplicationController");
}

// `source` is the member of the MetricSpec that holds the target.
void check_metric_target(FieldErrors& errors, const Path& path, autoscalingv2::MetricTarget target,
                         std::string_view source) {
  const bool is_resource_metric = source == "resource" || source == "containerResource";
  const std::string other = is_resource_metric ? "averageUtilization" : "value";
  const bool has_other = is_resource_metric ? target.has_average_utilization()
                                            : source != "pods" && target.has_value();
  if (!target.has_average_value() && !has_other)
    errors.required(child(path, "averageValue"), source == "pods" ? "" : "or " + other);
  if (target.has_average_value() && has_other && source != "object")
    errors.forbidden(child(path, "averageValue"), "may not be set together with " + other);
  if (target.has_average_utilization() && target.average_utilization() < 1)
    errors.invalid(child(path, "averageUtilization"), target.average_utilization(),
                   "must be greater than 0");
  const auto check_positive = [&](std::string_view field, const Value& value) {
    const auto amount = Quantity::parse(value.as_string_or("1"));
    if (amount && *amount <= Quantity())
      errors.invalid(child(path, field), value, "must be positive");
  };
  check_positive("value", target.value());
  check_positive("averageValue", target.average_value());
}

// The target of `source`, which is a member of `metric`.
autoscalingv2::MetricTarget metric_target(autoscalingv2::MetricSpec metric, const Member& source) {
  if (is_field(source, metric.object())) return metric.object().target();
  if (is_field(source, metric.pods())) return metric.pods().target();
  if (is_field(source, metric.resource())) return metric.resource().target();
  if (is_field(source, metric.container_resource())) return metric.container_resource().target();
  return metric.external().target();
}

void check_metric(FieldErrors& errors, const Path& path, autoscalingv2::MetricSpec metric) {
  std::string field = metric.type().str();
  if (field.empty()) return;  // the schema requires it
  field.front() = static_cast<char>(std::tolower(static_cast<unsigned char>(field.front())));
  const Member* source = nullptr;
  for (const Member& m : metric.json().members()) {
    if (!m.value.is_object()) continue;
    if (m.name == field)
      source = &m;
    else
      errors.forbidden(child(path, m.name), "must populate the given metric source only");
  }
  if (!source)
    return errors.required(child(path, field),
                           "must populate information for the given metric source");
  check_metric_target(errors, child(child(path, field), "target"), metric_target(metric, *source),
                      field);
  if (metric.has_object())
    check_target_version(errors, child(path, "object.describedObject"),
                         metric.object().described_object(), false);
  if (const auto& name = metric.container_resource().name(); !name.empty())
    validate_resource_name(errors, child(path, "containerResource.name"), name);
}

void check_scaling_rules(FieldErrors& errors, const Path& path,
                         autoscalingv2::HPAScalingRules rules) {
  if (rules.has_policies() && rules.policies().empty())
    errors.required(child(path, "policies"), "must specify at least one Policy");
  if (rules.has_tolerance())
    validate_quantity_not_negative(errors, child(path, "tolerance"), rules.tolerance());
}

}  // namespace

const KindRules kAutoscalingRules = {
    {"io.k8s.api.autoscaling.v2.HorizontalPodAutoscaler", check_autoscaler},
};

constexpr StructRules kAutoscalingStructRules = {
    {"io.k8s.api.autoscaling.v2.MetricSpec", with_view<check_metric>},
    {"io.k8s.api.autoscaling.v2.HPAScalingRules", with_view<check_scaling_rules>},
};

}  // namespace skiff::api
