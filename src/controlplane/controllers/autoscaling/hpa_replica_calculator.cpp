#include "autoscaling/hpa_replica_calculator.hpp"

#include "skiff/api/quantity.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {
namespace {

// Parameters common to all metric sources.
struct MetricQuery {
  const MetricsClient* metrics;
  const RestMapper* mapper;
  std::string ns;
  const ScaleTarget* target;
  Tolerance tolerance;
  WallTime now;
};

Value milli(std::int64_t thousandths) { return api::Quantity::milli(thousandths).to_string(); }

// Whole bytes are reported in binary units.
Value amount(const std::string& resource, std::int64_t thousandths) {
  if (resource != "memory" || thousandths % 1000 != 0) return milli(thousandths);
  return api::Quantity::of(thousandths / 1000, api::Quantity::Format::binary_si).to_string();
}

std::int64_t target_milli_value(const Value& quantity) {
  const auto q = api::Quantity::parse(quantity.as_string());
  // Validation rejects a zero target; this guards against division by zero.
  return std::max<std::int64_t>(1, q ? q->milli_value() : 1);
}

Task<void> measure_resource(MetricQuery q, autoscalingv2::MetricSpec metric, Measurement* out) {
  const bool of_container = metric.type() == autoscalingv2::MetricSourceType::kContainerResource;
  const auto metric_target =
      of_container ? metric.container_resource().target() : metric.resource().target();
  PodTarget pod_target;
  pod_target.resource =
      of_container ? metric.container_resource().name() : metric.resource().name();
  if (of_container) pod_target.container = metric.container_resource().container();
  const bool percent = !metric_target.has_average_value();
  if (percent) {
    pod_target.utilization = std::max<std::int64_t>(1, metric_target.average_utilization());
  } else {
    pod_target.average = target_milli_value(metric_target.average_value());
  }
  out->description = of_container ? pod_target.container + " container metric value"
                                  : pod_target.resource + " resource metric value";
  out->name = pod_target.resource + (of_container && percent ? " container" : "") + " resource" +
              (percent ? " utilization (percentage of request)" : "");
  const std::string what =
      "failed to get " + pod_target.resource + (percent ? " utilization" : " usage");
  auto samples = co_await q.metrics->of_resource(q.ns, q.target->selector, pod_target.resource,
                                                 pod_target.container);
  if (!samples) {
    out->recommendation = annotate(
        samples.error(), what + ": unable to get metrics for resource " + pod_target.resource);
    co_return;
  }
  out->recommendation = replicas_for_pods(q.target->pods, std::move(*samples), q.target->replicas,
                                          pod_target, q.tolerance, q.now);
  if (!out->recommendation) {
    out->recommendation = annotate(out->recommendation.error(), what);
    co_return;
  }
  Document<autoscalingv2::MetricValueStatus> current;
  current.edit().set_average_value(amount(pod_target.resource, out->recommendation->average));
  if (percent) current.edit().set_average_utilization(out->recommendation->utilization.value_or(0));
  const auto status = out->status.edit();
  if (of_container) {
    status.container_resource()
        .set_name(pod_target.resource)
        .set_current(std::move(current))
        .set_container(pod_target.container);
  } else {
    status.resource().set_name(pod_target.resource).set_current(std::move(current));
  }
}

Task<void> measure_pods(MetricQuery q, autoscalingv2::PodsMetricSource source, Measurement* out) {
  const auto metric = source.metric();
  const auto& name = metric.name();
  out->name = "pods metric " + name;
  out->description = "pods metric value";
  PodTarget pod_target;
  pod_target.average = target_milli_value(source.target().average_value());
  auto samples = co_await q.metrics->of_pods(q.ns, q.target->selector, metric);
  if (!samples) {
    out->recommendation = annotate(samples.error(), "unable to get metric " + name);
    co_return;
  }
  out->recommendation = replicas_for_pods(q.target->pods, std::move(*samples), q.target->replicas,
                                          pod_target, q.tolerance, q.now);
  if (!out->recommendation) co_return;
  out->status.edit().pods().set_metric(metric).current().set_average_value(
      milli(out->recommendation->average));
}

// Computes the replica count from a single value for all pods, and returns the value to report.
Document<autoscalingv2::MetricValueStatus> recommend_for_total(
    const MetricQuery& q, autoscalingv2::MetricTarget metric_target, std::int64_t value,
    Measurement& out) {
  const ScaleTarget& target = *q.target;
  Document<autoscalingv2::MetricValueStatus> current;
  const bool wants_value = metric_target.type() == autoscalingv2::MetricTargetType::kValue;
  if (metric_target.has_average_value() && !(wants_value && metric_target.has_value())) {
    out.recommendation =
        replicas_for_average(value, target_milli_value(metric_target.average_value()),
                             target.scale->status().replicas(), q.tolerance);
    current.edit().set_average_value(milli(out.recommendation->average));
  } else {
    out.recommendation = replicas_for_value(value, target_milli_value(metric_target.value()),
                                            target.replicas, target.pods, q.tolerance);
    current.edit().set_value(milli(value));
  }
  return current;
}

std::string describe_selector(autoscalingv2::MetricIdentifier metric) {
  const auto selector = api::LabelSelector::from(metric.selector().json());
  return !metric.has_selector() || !selector ? "nil" : selector->to_string();
}

Task<void> measure_object(MetricQuery q, autoscalingv2::ObjectMetricSource source,
                          Measurement* out) {
  const auto object = source.described_object();
  const auto metric = source.metric();
  const auto& kind = object.kind();
  const auto& name = metric.name();
  out->name = kind + " metric " + name;
  out->description = "object metric value";
  const auto goal = source.target();
  using Type = autoscalingv2::MetricTargetType;
  if (goal.type() == Type::kAverageValue && goal.has_average_value()) {
    out->name = fmt::format("external metric {}({})", name, describe_selector(metric));
    out->description += fmt::format(": failed to get {} object metric", name);
  } else if (goal.type() != Type::kValue || !goal.has_value()) {
    out->recommendation = Error{
        Code::invalid,
        "invalid object metric source: neither a value target nor an average value target was set"};
    co_return;
  }
  const auto ref = q.mapper->find(object.api_version(), kind);
  if (!ref) {
    out->recommendation = annotate(ref.error(), "unable to map kind " + kind + " to resource");
    co_return;
  }
  const std::string resource = ref->resource + (ref->group.empty() ? "" : "." + ref->group);
  const auto value = co_await q.metrics->of_object(q.ns, resource, object.name(), metric);
  if (!value) {
    out->recommendation =
        Error{value.error().code, fmt::format("unable to get metric {}: {} on {} {}/{}", name, kind,
                                              q.ns, object.name(), value.error().message)};
    co_return;
  }
  out->status.edit()
      .object()
      .set_metric(metric)
      .set_current(recommend_for_total(q, source.target(), *value, *out))
      .set_described_object(object);
}

Task<void> measure_external(MetricQuery q, autoscalingv2::ExternalMetricSource source,
                            Measurement* out) {
  const auto metric = source.metric();
  const auto& name = metric.name();
  const std::string selected = describe_selector(metric);
  out->name = "external metric " + name + "(" + selected + ")";
  out->description =
      name + " external metric value: failed to get " +
      (source.target().has_average_value() ? name + " external metric" : "external metric " + name);
  const auto value = co_await q.metrics->external(q.ns, metric);
  if (!value) {
    out->recommendation = annotate(
        value.error(), "unable to get external metric " + q.ns + "/" + name + "/" + selected);
    co_return;
  }
  out->status.edit().external().set_metric(metric).set_current(
      recommend_for_total(q, source.target(), *value, *out));
}

}  // namespace

Task<Measurement> measure(const MetricsClient* metrics, const RestMapper* mapper,
                          autoscalingv2::HorizontalPodAutoscaler autoscaler,
                          autoscalingv2::MetricSpec metric, const ScaleTarget* target,
                          WallTime now) {
  using Type = autoscalingv2::MetricSourceType;
  const Type type = metric.type();
  const MetricQuery q{metrics, mapper, autoscaler.ns(), target, tolerance_of(autoscaler.spec()),
                      now};
  Measurement out;
  if (type == Type::kResource || type == Type::kContainerResource) {
    co_await measure_resource(q, metric, &out);
  } else if (type == Type::kPods) {
    co_await measure_pods(q, metric.pods(), &out);
  } else if (type == Type::kObject) {
    co_await measure_object(q, metric.object(), &out);
  } else if (type == Type::kExternal) {
    co_await measure_external(q, metric.external(), &out);
  } else {
    out.recommendation = Error{Code::invalid, "unknown metric source type \"" + type.str() + "\""};
  }
  // A metric that failed keeps its place in the list, so that clients find the others.
  if (!out.recommendation) out.status = {};
  out.status.edit().set_type(out.recommendation ? type.str() : "");
  co_return out;
}

}  // namespace skiff::controllers
