#include "storage/conversion.hpp"

#include "skiff/api/codec.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/autoscaling.hpp"
#include "skiff/api/editors/autoscaling_v2.hpp"
#include "skiff/api/editors/flowcontrol.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "storage/corrupt_record.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {
namespace {

namespace autoscalingv2 = api::autoscalingv2;
using api::Value;
using AutoscalerV1 = api::autoscalingv1::HorizontalPodAutoscaler;
using AutoscalerV2 = autoscalingv2::HorizontalPodAutoscaler;

void rename(Value& object, std::string_view from, std::string_view to) {
  Value* found = object.find(from);
  if (!found) return;
  Value moved = std::move(*found);
  object.erase(from);
  object.set(to, std::move(moved));
}

// core/v1 name, events.k8s.io/v1 name.
constexpr std::pair<std::string_view, std::string_view> kEventFieldNames[] = {
    {"involvedObject", "regarding"},
    {"message", "note"},
    {"source", "deprecatedSource"},
    {"firstTimestamp", "deprecatedFirstTimestamp"},
    {"lastTimestamp", "deprecatedLastTimestamp"},
    {"count", "deprecatedCount"},
    {"reportingComponent", "reportingController"},
};

constexpr std::string_view kMetricsAnnotation = "autoscaling.alpha.kubernetes.io/metrics";
constexpr std::string_view kCurrentMetricsAnnotation =
    "autoscaling.alpha.kubernetes.io/current-metrics";
constexpr std::string_view kBehaviorAnnotation = "autoscaling.alpha.kubernetes.io/behavior";
constexpr std::string_view kConditionsAnnotation = "autoscaling.alpha.kubernetes.io/conditions";

// How v1 names the fields of a metric source in its annotations. Those hold unvalidated JSON of ten
// types that the API does not serve, so their members are renamed without being interpreted.
struct MetricForm {
  std::string_view source;    // "pods"
  std::string_view selector;  // v1 name of metric.selector
  bool has_value;             // besides an average

  // `member_name` is the v2 member with the amounts: "target" in a spec, "current" in a status.
  std::string average(const std::string& member_name) const {
    return source == "object" ? "averageValue" : member_name + "AverageValue";
  }
};
constexpr MetricForm kMetricForms[] = {
    {"resource", "", false},      {"containerResource", "", false},     {"pods", "selector", false},
    {"object", "selector", true}, {"external", "metricSelector", true},
};

Value metric_to_v1(const Value& metric, const std::string& member_name) {
  Value out = Value::object({{"type", metric["type"]}});
  for (const MetricForm& form : kMetricForms) {
    const Value& source = metric[form.source];
    if (!source.is_object()) continue;
    const Value& amounts = source[member_name];
    Value v = Value::object();
    for (const std::string_view same : {"name", "container"}) {
      if (source.has(same)) v.set(same, source[same]);
    }
    if (source.has("describedObject")) v.set("target", source["describedObject"]);
    if (const Value& m = source["metric"]; m.is_object()) {
      v.set("metricName", m["name"]);
      if (m.has("selector")) v.set(form.selector, m["selector"]);
    }
    if (form.has_value && amounts.has("value")) v.set(member_name + "Value", amounts["value"]);
    if (amounts.has("averageValue")) v.set(form.average(member_name), amounts["averageValue"]);
    if (amounts.has("averageUtilization")) {
      v.set(member_name + "AverageUtilization", amounts["averageUtilization"]);
    }
    const char* required = form.has_value ? "currentValue" : "currentAverageValue";
    if (member_name == "current" && !v.has(required)) v.set(required, "0");
    out.set(form.source, std::move(v));
  }
  return out;
}

Value metric_from_v1(const Value& metric, const std::string& member_name) {
  Value out = Value::object({{"type", metric["type"]}});
  for (const MetricForm& form : kMetricForms) {
    const Value& source = metric[form.source];
    if (!source.is_object()) continue;
    Value v = Value::object();
    Value amounts = Value::object();
    for (const std::string_view same : {"name", "container"}) {
      if (source.has(same)) v.set(same, source[same]);
    }
    if (source.has("target")) v.set("describedObject", source["target"]);
    if (source.has("metricName")) {
      Value& m = v.set("metric", Value::object({{"name", source["metricName"]}}));
      if (source.has(form.selector)) m.set("selector", source[form.selector]);
    }
    const auto copy = [&](const std::string& from, const char* to, const char* type) {
      if (!source.has(from)) return;
      if (member_name == "target") amounts.set("type", type);
      amounts.set(to, source[from]);
    };
    if (form.has_value) copy(member_name + "Value", "value", "Value");
    copy(form.average(member_name), "averageValue", "AverageValue");
    copy(member_name + "AverageUtilization", "averageUtilization", "Utilization");
    v.set(member_name, std::move(amounts));
    out.set(form.source, std::move(v));
  }
  return out;
}

bool has_cpu_utilization_target(autoscalingv2::MetricSpec metric) {
  return metric.type() == autoscalingv2::MetricSourceType::kResource &&
         metric.resource().name() == "cpu" && metric.resource().target().has_average_utilization();
}

// Both editors work on the same document: one removes fields of v2, and the other adds those of v1.
void autoscaler_to_v1(Value& doc) {
  const api::Document<AutoscalerV2> original(doc);
  const auto v1 = api::edit<AutoscalerV1>(doc);
  const auto v2 = api::edit<AutoscalerV2>(doc);
  const auto annotate = [&](std::string_view name, const Value& content) {
    v1.metadata().annotations().set(name, api::to_json(content));
  };
  Value others = Value::array();
  for (const auto metric : original->spec().metrics()) {
    if (has_cpu_utilization_target(metric) &&
        !v1.view().spec().has_target_cpu_utilization_percentage()) {
      v1.spec().set_target_cpu_utilization_percentage(
          metric.resource().target().average_utilization());
    } else {
      others.push_back(metric_to_v1(metric.json(), "target"));
    }
  }
  v2.spec().clear_metrics();
  v2.spec().clear_behavior();
  if (!others.empty()) annotate(kMetricsAnnotation, others);
  if (original->spec().has_behavior())
    annotate(kBehaviorAnnotation, original->spec().behavior().json());

  const auto status = original->status();
  if (!status.is_set()) return;
  const auto cpu = status.current_metrics().find_if([](autoscalingv2::MetricStatus metric) {
    return metric.resource().name() == "cpu" &&
           metric.resource().current().has_average_utilization();
  });
  if (cpu.is_set()) {
    v1.status().set_current_cpu_utilization_percentage(
        cpu.resource().current().average_utilization());
  }
  v2.status().clear_current_metrics();
  v2.status().clear_conditions();
  v1.status().set_current_replicas(status.current_replicas());  // v1 does not omit 0
  Value current_metrics = Value::array();
  for (const auto metric : status.current_metrics()) {
    current_metrics.push_back(metric_to_v1(metric.json(), "current"));
  }
  if (!current_metrics.empty()) annotate(kCurrentMetricsAnnotation, current_metrics);
  if (!status.conditions().empty()) annotate(kConditionsAnnotation, status.conditions().json());
}

// Removes the annotation and returns its parsed content, or null if it is absent or not JSON.
Value take_annotation(Value& doc, std::string_view name) {
  const auto annotations = api::ObjectView(doc).annotations();
  // A larger one stays, for validation to refuse.
  constexpr std::size_t kMaxAnnotationBytes = 256U << 10U;
  if (!annotations.contains(name) || annotations[name].size() > kMaxAnnotationBytes) return {};
  auto parsed = api::parse_json(annotations[name]);
  api::edit<AutoscalerV1>(doc).metadata().annotations().erase(name);
  return parsed ? std::move(*parsed) : Value();
}

Value take_metrics(Value& doc, std::string_view annotation, const std::string& member_name) {
  const Value annotated = take_annotation(doc, annotation);
  Value metrics = Value::array();
  for (const Value& metric : annotated.items())
    metrics.push_back(metric_from_v1(metric, member_name));
  return metrics;
}

// Decodes the content of an annotation as the v2 field that `set_field` stores it in. The result is
// null if the content has the wrong shape: upstream ignores such an annotation, and storing it
// would break typed clients.
template <class SetField>
api::Document<AutoscalerV2> decode_as_v2(const Value& content, const SetField& set_field) {
  const api::Resource& v2 = *api::find_resource("autoscaling", "v2", "horizontalpodautoscalers");
  Value doc;
  set_field(api::edit<AutoscalerV2>(doc), content);
  return api::Document<AutoscalerV2>(api::decode(*v2.type, doc, nullptr) ? std::move(doc)
                                                                         : Value());
}

void autoscaler_from_v1(Value& doc) {
  using namespace autoscalingv2;
  const auto with_metrics = decode_as_v2(
      take_metrics(doc, kMetricsAnnotation, "target"),
      [](auto hpa, const Value& v) { hpa.spec().set_metrics(api::ListView<MetricSpec>(v)); });
  const auto with_current_metrics = decode_as_v2(
      take_metrics(doc, kCurrentMetricsAnnotation, "current"), [](auto hpa, const Value& v) {
        hpa.status().set_current_metrics(api::ListView<MetricStatus>(v));
      });
  const auto with_behavior =
      decode_as_v2(take_annotation(doc, kBehaviorAnnotation), [](auto hpa, const Value& v) {
        hpa.spec().set_behavior(HorizontalPodAutoscalerBehavior(v));
      });
  const auto with_conditions =
      decode_as_v2(take_annotation(doc, kConditionsAnnotation), [](auto hpa, const Value& v) {
        hpa.status().set_conditions(api::ListView<HorizontalPodAutoscalerCondition>(v));
      });
  const auto v1 = api::edit<AutoscalerV1>(doc);
  const auto v2 = api::edit<AutoscalerV2>(doc);

  if (v1.view().spec().has_target_cpu_utilization_percentage()) {
    const std::int64_t percentage = v1.view().spec().target_cpu_utilization_percentage();
    const auto cpu =
        v2.spec().metrics().add().set_type(MetricSourceType::kResource).resource().set_name("cpu");
    cpu.target().set_type(MetricTargetType::kUtilization).set_average_utilization(percentage);
  }
  v1.spec().clear_target_cpu_utilization_percentage();
  for (const auto metric : with_metrics->spec().metrics()) v2.spec().metrics().add(metric);
  if (with_behavior->spec().has_behavior())
    v2.spec().set_behavior(with_behavior->spec().behavior());

  if (!v1.view().status().is_set()) return;
  // The annotation includes the CPU utilization.
  if (const auto metrics = with_current_metrics->status().current_metrics(); !metrics.empty()) {
    v2.status().set_current_metrics(metrics);
  } else if (v1.view().status().has_current_cpu_utilization_percentage()) {
    const std::int64_t percentage = v1.view().status().current_cpu_utilization_percentage();
    const auto cpu =
        v2.status().current_metrics().add().set_type("Resource").resource().set_name("cpu");
    cpu.current().set_average_utilization(percentage);
  }
  v1.status().clear_current_cpu_utilization_percentage();
  if (v1.view().status().current_replicas() == 0) v1.status().clear_current_replicas();
  if (const auto conditions = with_conditions->status().conditions(); conditions.is_set()) {
    v2.status().set_conditions(conditions);
  }
}

// In v1beta3, zero shares mean the default, unless the level has this annotation.
constexpr std::string_view kZeroSharesAnnotation =
    "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares";
using PriorityLevel = api::flowcontrolv1::PriorityLevelConfiguration;

bool has_zero_shares(PriorityLevel level) {
  return level.spec().limited().has_nominal_concurrency_shares() &&
         level.spec().limited().nominal_concurrency_shares() == 0;
}

// The caller sets the defaults of v1.
void priority_level_from_beta(api::Editor<PriorityLevel> level) {
  if (level.view().annotations().contains(kZeroSharesAnnotation))
    level.metadata().annotations().erase(kZeroSharesAnnotation);
  else if (has_zero_shares(level.view()))
    level.spec().limited().clear_nominal_concurrency_shares();
}

void priority_level_to_beta(api::Editor<PriorityLevel> level) {
  if (has_zero_shares(level.view())) level.metadata().annotations().set(kZeroSharesAnnotation, "");
}

// Returns a stored Event in events.k8s.io, or null if it is corrupt. Lists of Events are long, and
// renaming needs no tree. The group omits the empty strings that core/v1 has.
store::ItemPtr in_events_group(const store::Item& item) {
  std::string json = R"({"kind":"Event","apiVersion":"events.k8s.io/v1")";
  const bool complete = scan::members(item.value, [&](auto quoted, auto value) {
    std::string_view name = quoted.substr(1, quoted.size() - 2);
    if (name == "kind" || name == "apiVersion" || value == R"("")") return true;
    for (const auto& [in_core, in_events] : kEventFieldNames) {
      if (name == in_core) name = in_events;
    }
    json.append(",\"").append(name).append("\":").append(value);
    return true;
  });
  return complete ? make_item(item.key, json + '}', item.created, item.modified) : nullptr;
}

}  // namespace

void drop_autoscaler_v1_annotations(Value& doc) {
  for (const std::string_view name :
       {kMetricsAnnotation, kCurrentMetricsAnnotation, kBehaviorAnnotation, kConditionsAnnotation})
    take_annotation(doc, name);
}

void set_type(Value& doc, const api::Resource& resource) {
  api::edit<api::metav1::PartialObjectMetadata>(doc)
      .set_kind(resource.kind)
      .set_api_version(api::api_version_of(resource));
}

void to_stored(const api::Resource& served, Value& doc) {
  if (!keys::converts(served)) return;
  if (served.is("", "events") || served.is("events.k8s.io", "events")) {
    // Which of the two is stored decides the direction.
    const bool core = keys::hub(served).group.empty();
    for (const auto& [in_core, in_events] : kEventFieldNames) {
      core ? rename(doc, in_events, in_core) : rename(doc, in_core, in_events);
    }
  } else if (served.is("autoscaling", "horizontalpodautoscalers")) {
    served.version == "v1" ? autoscaler_from_v1(doc) : autoscaler_to_v1(doc);
  } else if (served.plural == PriorityLevel::kResource.resource) {
    priority_level_from_beta(api::edit<PriorityLevel>(doc));
  }
  set_type(doc, keys::hub(served));
}

void to_served(const api::Resource& served, Value& doc) {
  if (!keys::converts(served)) return;
  if (served.is("", "events") || served.is("events.k8s.io", "events")) {
    const bool core = served.group.empty();
    for (const auto& [in_core, in_events] : kEventFieldNames) {
      core ? rename(doc, in_events, in_core) : rename(doc, in_core, in_events);
    }
  } else if (served.is("autoscaling", "horizontalpodautoscalers")) {
    served.version == "v1" ? autoscaler_to_v1(doc) : autoscaler_from_v1(doc);
  } else if (served.plural == PriorityLevel::kResource.resource) {
    priority_level_to_beta(api::edit<PriorityLevel>(doc));
  }
  set_type(doc, served);
}

void convert(const api::Resource& from, const api::Resource& to, Value& doc) {
  if (&from == &to) return;
  to_stored(from, doc);
  to_served(to, doc);
}

store::ItemPtr served_item(const api::Resource& served, const store::ItemPtr& item) {
  if (!item || !keys::converts(served)) return item;
  store::ItemPtr stored = item;
  if (served.is("events.k8s.io", "events")) {
    if (store::ItemPtr result = in_events_group(*item)) return result;
  }
  Value doc = object_of(stored)->root();
  if (doc.empty()) {
    stored = salvage_record(keys::hub(served), *stored);
    doc = object_of(stored)->root();
  }
  to_served(served, doc);
  return with_document(*stored, doc);
}

std::size_t conversion_work(const api::Resource& served, const store::Item& item) {
  if (keys::converts(served) || (served.custom && served.custom->stored != &served))
    return item.value.size();
  return served.custom ? item.value.size() / 4 : 0;  // usually only scanned
}

store::ItemPtr checked_item(const api::Resource& served, const store::ItemPtr& item) {
  SKIFF_ENSURE(!served.custom, "custom objects are read through from_storage()");
  if (!item || !is_undecodable(*item)) return served_item(served, item);
  return served_item(served, salvage_record(keys::hub(served), *item));
}

}  // namespace skiff::registry
