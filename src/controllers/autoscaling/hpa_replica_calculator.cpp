#include "autoscaling/hpa_replica_calculator.hpp"

#include "skiff/api/quantity.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {
namespace {

// Parameters common to all metric sources.
struct MetricQuery {
  const MetricsClient* metrics;
  const Kinds* kinds;
  const api::Object* autoscaler;
  const Value* source;  // the member of the metric that its type names
  const ScaleTarget* target;
  Tolerance tolerance;
  WallTime now;
};

Value milli(std::int64_t thousandths) { return api::Quantity::milli(thousandths).to_string(); }

// Memory is reported in binary units.
Value amount(const std::string& resource, std::int64_t thousandths) {
  if (resource != "memory") return milli(thousandths);
  return api::Quantity::of(thousandths / 1000, api::Quantity::Format::binary_si).to_string();
}

std::int64_t milli_of(const Value& quantity) {
  const auto q = api::Quantity::parse(quantity.as_string());
  // Validation rejects a zero target; this guards against division by zero.
  return std::max<std::int64_t>(1, q ? q->milli_value() : 1);
}

Error failed(std::string what, const Error& reason) {
  return {reason.code, std::move(what) + ": " + reason.message};
}

std::int64_t ready_pods(const ScaleTarget& target) {
  return std::ranges::count_if(target.pods, [](const ObjectPtr& pod) {
    return (*pod)["status"]["phase"].as_string() == "Running" && api::is_ready(pod->root());
  });
}

Task<void> measure_resource(MetricQuery q, bool of_container, Measured* out) {
  const Value& source = *q.source;
  const Value& goal = source["target"];
  PodTarget desired;
  desired.resource = source["name"].as_string();
  desired.container = source["container"].as_string();
  const bool percent = goal["averageValue"].is_null();
  if (percent) {
    desired.utilization = std::max<std::int64_t>(1, goal["averageUtilization"].as_int());
  } else {
    desired.average = milli_of(goal["averageValue"]);
  }
  out->value = of_container ? desired.container + " container metric value"
                            : desired.resource + " resource metric value";
  out->name = desired.resource + (of_container && percent ? " container" : "") + " resource" +
              (percent ? " utilization (percentage of request)" : "");
  const std::string what =
      "failed to get " + desired.resource + (percent ? " utilization" : " usage");
  std::string ns = q.autoscaler->ns();
  std::string pods = q.target->selector;
  std::string resource = desired.resource;
  std::string container = desired.container;
  auto samples = co_await q.metrics->of_resource(std::move(ns), std::move(pods),
                                                 std::move(resource), std::move(container));
  if (!samples) {
    out->proposal =
        failed(what + ": unable to get metrics for resource " + desired.resource, samples.error());
    co_return;
  }
  out->proposal = replicas_for_pods(q.target->pods, std::move(*samples), q.target->replicas,
                                    desired, q.tolerance, q.now);
  if (!out->proposal) {
    out->proposal = failed(what, out->proposal.error());
    co_return;
  }
  Value current =
      Value::object({{"averageValue", amount(desired.resource, out->proposal->average)}});
  if (percent) current.set("averageUtilization", out->proposal->utilization.value_or(0));
  out->current = Value::object({{"name", desired.resource}, {"current", std::move(current)}});
  if (of_container) out->current.set("container", desired.container);
}

Task<void> measure_pods(MetricQuery q, Measured* out) {
  const Value& metric = (*q.source)["metric"];
  const std::string& name = metric["name"].as_string();
  out->name = "pods metric " + name;
  out->value = "pods metric value";
  PodTarget desired;
  desired.average = milli_of((*q.source)["target"]["averageValue"]);
  std::string ns = q.autoscaler->ns();
  std::string pods = q.target->selector;
  auto samples = co_await q.metrics->of_pods(std::move(ns), std::move(pods), metric);
  if (!samples) {
    out->proposal = failed("unable to get metric " + name, samples.error());
    co_return;
  }
  out->proposal = replicas_for_pods(q.target->pods, std::move(*samples), q.target->replicas,
                                    desired, q.tolerance, q.now);
  if (!out->proposal) co_return;
  out->current = Value::object({{"metric", metric}});
  out->current.member("current").set("averageValue", milli(out->proposal->average));
}

// Computes the replica count from a single value for all pods.
void weigh(const MetricQuery& q, std::int64_t value, Measured& out) {
  const Value& goal = (*q.source)["target"];
  const ScaleTarget& target = *q.target;
  out.current = Value::object({{"metric", (*q.source)["metric"]}});
  if (!goal["averageValue"].is_null()) {
    out.proposal =
        replicas_for_average(value, milli_of(goal["averageValue"]), target.present, q.tolerance);
    out.current.member("current").set("averageValue", milli(out.proposal->average));
    return;
  }
  out.proposal = replicas_for_value(value, milli_of(goal["value"]), target.replicas,
                                    ready_pods(target), q.tolerance);
  out.current.member("current").set("value", milli(value));
}

Task<void> measure_object(MetricQuery q, Measured* out) {
  const Value& object = (*q.source)["describedObject"];
  const Value& metric = (*q.source)["metric"];
  const std::string& kind = object["kind"].as_string();
  const std::string& name = metric["name"].as_string();
  out->name = kind + " metric " + name;
  out->value = "object metric value";
  const auto ref = q.kinds->find(object["apiVersion"].as_string(), kind);
  if (!ref) {
    out->proposal = failed("unable to map kind " + kind + " to resource", ref.error());
    co_return;
  }
  std::string ns = q.autoscaler->ns();
  std::string resource = ref->resource + (ref->group.empty() ? "" : "." + ref->group);
  std::string object_name = object["name"].as_string();
  const auto value = co_await q.metrics->of_object(std::move(ns), std::move(resource),
                                                   std::move(object_name), metric);
  if (!value) {
    const std::string where = kind + " " + q.autoscaler->ns() + "/" + object["name"].as_string();
    out->proposal = Error{value.error().code, "unable to get metric " + name + ": " +
                                                  value.error().message + " on " + where};
    co_return;
  }
  weigh(q, *value, *out);
  out->current.set("describedObject", object);
}

Task<void> measure_external(MetricQuery q, Measured* out) {
  const Value& metric = (*q.source)["metric"];
  const std::string& name = metric["name"].as_string();
  const auto selector = api::LabelSelector::from(metric["selector"]);
  const std::string selected =
      metric["selector"].is_null() || !selector ? "nil" : selector->to_string();
  out->name = "external metric " + name + "(" + selected + ")";
  out->value = name + " external metric value";
  std::string ns = q.autoscaler->ns();
  const auto value = co_await q.metrics->external(std::move(ns), metric);
  if (!value) {
    out->proposal =
        failed("unable to get external metric " + q.autoscaler->ns() + "/" + name + "/" + selected,
               value.error());
    co_return;
  }
  weigh(q, *value, *out);
}

}  // namespace

Task<Measured> measure(const MetricsClient* metrics, const Kinds* kinds,
                       const api::Object* autoscaler, const Value* metric,
                       const ScaleTarget* target, WallTime now) {
  const std::string& type = (*metric)["type"].as_string();
  std::string member = type;  // "ContainerResource" is described by "containerResource"
  if (!member.empty()) member.front() = static_cast<char>(member.front() - 'A' + 'a');
  MetricQuery q{metrics, kinds, autoscaler, &(*metric)[member], target, {}, now};
  q.tolerance = tolerance_of((*autoscaler)["spec"]);
  Measured out;
  if (type == "Resource" || type == "ContainerResource") {
    co_await measure_resource(q, type == "ContainerResource", &out);
  } else if (type == "Pods") {
    co_await measure_pods(q, &out);
  } else if (type == "Object") {
    co_await measure_object(q, &out);
  } else if (type == "External") {
    co_await measure_external(q, &out);
  } else {
    out.proposal = Error{Code::invalid, "unknown metric source type \"" + type + "\""};
  }
  // One that failed keeps its place in the list, so that clients find the others.
  Value current = std::move(out.current);
  out.current = Value::object({{"type", out.proposal ? type : ""}});
  if (out.proposal) out.current.set(member, std::move(current));
  co_return out;
}

}  // namespace skiff::controllers
