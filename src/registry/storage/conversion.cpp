#include "storage/conversion.hpp"

#include "skiff/api/codec.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/base/log.hpp"
#include "skiff/base/memory.hpp"
#include "skiff/registry/registry.hpp"
#include "skiff/registry/scan.hpp"
#include "storage/corrupt_record.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {
namespace {

using api::Value;

void rename(Value& object, std::string_view from, std::string_view to) {
  Value* found = object.find(from);
  if (!found) return;
  Value moved = std::move(*found);
  object.erase(from);
  object.set(to, std::move(moved));
}

// core/v1 name, events.k8s.io/v1 name.
constexpr std::pair<std::string_view, std::string_view> kEventNames[] = {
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

struct MetricForm {
  std::string_view source;    // "pods"
  std::string_view selector;  // v1 name of metric.selector
  bool has_value;             // besides an average

  // `side` is the v2 member with the amounts: "target" in a spec, "current" in a status.
  std::string average(const std::string& side) const {
    return source == "object" ? "averageValue" : side + "AverageValue";
  }
};
constexpr MetricForm kMetricForms[] = {
    {"resource", "", false},      {"containerResource", "", false},     {"pods", "selector", false},
    {"object", "selector", true}, {"external", "metricSelector", true},
};

Value metric_to_v1(const Value& metric, const std::string& side) {
  Value out = Value::object({{"type", metric["type"]}});
  for (const MetricForm& form : kMetricForms) {
    const Value& source = metric[form.source];
    if (!source.is_object()) continue;
    const Value& amounts = source[side];
    Value v = Value::object();
    for (const std::string_view same : {"name", "container"}) {
      if (source.has(same)) v.set(same, source[same]);
    }
    if (source.has("describedObject")) v.set("target", source["describedObject"]);
    if (const Value& m = source["metric"]; m.is_object()) {
      v.set("metricName", m["name"]);
      if (m.has("selector")) v.set(form.selector, m["selector"]);
    }
    if (form.has_value && amounts.has("value")) v.set(side + "Value", amounts["value"]);
    if (amounts.has("averageValue")) v.set(form.average(side), amounts["averageValue"]);
    if (amounts.has("averageUtilization")) {
      v.set(side + "AverageUtilization", amounts["averageUtilization"]);
    }
    out.set(form.source, std::move(v));
  }
  return out;
}

Value metric_from_v1(const Value& metric, const std::string& side) {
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
      if (side == "target") amounts.set("type", type);
      amounts.set(to, source[from]);
    };
    if (form.has_value) copy(side + "Value", "value", "Value");
    copy(form.average(side), "averageValue", "AverageValue");
    copy(side + "AverageUtilization", "averageUtilization", "Utilization");
    v.set(side, std::move(amounts));
    out.set(form.source, std::move(v));
  }
  return out;
}

bool is_cpu_utilization(const Value& metric) {
  const Value& r = metric["resource"];
  return metric["type"].as_string() == "Resource" && r["name"].as_string() == "cpu" &&
         r["target"].has("averageUtilization");
}

void annotate(Value& doc, std::string_view name, const Value& what) {
  doc.member("metadata").member("annotations").set(name, api::to_json(what));
}

void autoscaler_to_v1(Value& doc) {
  Value& spec = doc.member("spec");
  Value others = Value::array();
  for (const Value& metric : spec["metrics"].items()) {
    if (is_cpu_utilization(metric) && !spec.has("targetCPUUtilizationPercentage")) {
      spec.set("targetCPUUtilizationPercentage",
               metric["resource"]["target"]["averageUtilization"]);
    } else {
      others.push_back(metric_to_v1(metric, "target"));
    }
  }
  spec.erase("metrics");
  if (!others.empty()) annotate(doc, kMetricsAnnotation, others);
  if (const Value* behavior = spec.find("behavior")) {
    const Value copy = *behavior;
    spec.erase("behavior");
    annotate(doc, kBehaviorAnnotation, copy);
  }
  Value* status = doc.find("status");
  if (!status) return;
  for (const Value& metric : (*status)["currentMetrics"].items()) {
    const Value& current = metric["resource"]["current"];
    if (metric["resource"]["name"].as_string() == "cpu" && current.has("averageUtilization")) {
      status->set("currentCPUUtilizationPercentage", current["averageUtilization"]);
      break;
    }
  }
  Value current_metrics = Value::array();
  for (const Value& metric : (*status)["currentMetrics"].items()) {
    current_metrics.push_back(metric_to_v1(metric, "current"));
  }
  status->erase("currentMetrics");
  if (!status->has("currentReplicas")) status->set("currentReplicas", 0);
  const Value conditions = (*status)["conditions"];
  status->erase("conditions");
  if (!current_metrics.empty()) annotate(doc, kCurrentMetricsAnnotation, current_metrics);
  if (!conditions.empty()) annotate(doc, kConditionsAnnotation, conditions);
}

// Takes the annotation away and returns what it held; null when absent or unreadable.
Value take_annotation(Value& doc, std::string_view name) {
  Value* metadata = doc.find("metadata");
  Value* notes = metadata ? metadata->find("annotations") : nullptr;
  if (!notes || !notes->has(name)) return {};
  auto parsed = api::parse_json((*notes)[name].as_string());
  notes->erase(name);
  if (notes->empty()) metadata->erase("annotations");
  return parsed ? std::move(*parsed) : Value();
}

// Decodes the content of an annotation as the v2 field that it stands for. Returns null if it has
// the wrong shape: upstream ignores such an annotation, and storing it would break typed clients.
Value decode_as_v2(std::string_view section, std::string_view field, Value content) {
  const api::Resource& v2 = *api::find_resource("autoscaling", "v2", "horizontalpodautoscalers");
  Value doc = Value::object();
  doc.member(section).set(field, std::move(content));
  return api::decode(*v2.type, doc, nullptr) ? doc[section][field] : Value();
}

Value take_metrics(Value& doc, std::string_view annotation, const std::string& side) {
  const Value annotated = take_annotation(doc, annotation);
  Value metrics = Value::array();
  for (const Value& metric : annotated.items()) metrics.push_back(metric_from_v1(metric, side));
  return metrics;
}

void autoscaler_from_v1(Value& doc) {
  const Value others =
      decode_as_v2("spec", "metrics", take_metrics(doc, kMetricsAnnotation, "target"));
  Value current_metrics = decode_as_v2("status", "currentMetrics",
                                       take_metrics(doc, kCurrentMetricsAnnotation, "current"));
  Value behavior = decode_as_v2("spec", "behavior", take_annotation(doc, kBehaviorAnnotation));
  Value conditions =
      decode_as_v2("status", "conditions", take_annotation(doc, kConditionsAnnotation));
  Value& spec = doc.member("spec");
  Value metrics = Value::array();
  if (const Value* cpu = spec.find("targetCPUUtilizationPercentage")) {
    Value target = Value::object({{"type", "Utilization"}, {"averageUtilization", *cpu}});
    Value resource = Value::object({{"name", "cpu"}});
    resource.set("target", std::move(target));
    Value& metric = metrics.push_back(Value::object({{"type", "Resource"}}));
    metric.set("resource", std::move(resource));
  }
  spec.erase("targetCPUUtilizationPercentage");
  for (const Value& metric : others.items()) metrics.push_back(metric);
  if (!metrics.empty()) spec.set("metrics", std::move(metrics));
  if (behavior.is_object()) spec.set("behavior", std::move(behavior));
  if (Value* status = doc.find("status")) {
    if (const Value cpu = (*status)["currentCPUUtilizationPercentage"]; !cpu.is_null()) {
      Value resource = Value::object({{"name", "cpu"}});
      resource.set("current", Value::object({{"averageUtilization", cpu}}));
      status->set("currentMetrics",
                  Value::array({Value::object({{"type", "Resource"}, {"resource", resource}})}));
    }
    // The annotation includes the CPU utilization.
    if (!current_metrics.empty()) status->set("currentMetrics", std::move(current_metrics));
    status->erase("currentCPUUtilizationPercentage");
    if ((*status)["currentReplicas"].as_int() == 0) status->erase("currentReplicas");
    if (conditions.is_array()) status->set("conditions", std::move(conditions));
  }
}

void set_type(Value& doc, const api::Resource& resource) {
  doc.set("kind", resource.kind);
  doc.set(
      "apiVersion",
      api::GroupVersion{std::string(resource.group), std::string(resource.version)}.to_string());
}

// Whether a custom object can be shown as it was written: in this version, and with every default.
bool served_as_stored(const api::Resource& served, const store::Item& item) {
  const std::string_view written = scan::find(item.value, {"apiVersion"});
  if (!scan::equals(written, std::string(served.group) + "/" + std::string(served.version))) {
    return served.custom->conversion != nullptr;  // true after webhook conversion
  }
  // Among several versions it may have been written by one that knows more fields.
  return item.modified > served.custom->revision &&
         (served.custom->conversion || served.custom->one_schema);
}

// Pruning fails only for metadata of the wrong shape, which no document has that was decoded once.
void prune(const api::Resource& custom, Value& doc) {
  (void)api::decode(*custom.type, doc, nullptr);
}

}  // namespace

void to_stored(const api::Resource& served, Value& doc) {
  if (!keys::converts(served)) return;
  if (served.custom) {
    // A definition whose versions differ in more than name converts by webhook.
  } else if (served.is("", "events") || served.is("events.k8s.io", "events")) {
    // Which of the two is stored decides the direction.
    const bool core = keys::stored(served).group.empty();
    for (const auto& [in_core, in_events] : kEventNames) {
      core ? rename(doc, in_events, in_core) : rename(doc, in_core, in_events);
    }
  } else if (served.is("autoscaling", "horizontalpodautoscalers")) {
    served.version == "v1" ? autoscaler_from_v1(doc) : autoscaler_to_v1(doc);
  }
  set_type(doc, keys::stored(served));
}

void to_served(const api::Resource& served, Value& doc) {
  if (!keys::converts(served) && !served.custom) return;
  if (served.custom) {
    api::apply_defaults(keys::stored(served), doc);
    prune(served, doc);
  } else if (served.is("", "events") || served.is("events.k8s.io", "events")) {
    const bool core = served.group.empty();
    for (const auto& [in_core, in_events] : kEventNames) {
      core ? rename(doc, in_events, in_core) : rename(doc, in_core, in_events);
    }
  } else if (served.is("autoscaling", "horizontalpodautoscalers")) {
    served.version == "v1" ? autoscaler_to_v1(doc) : autoscaler_from_v1(doc);
  }
  set_type(doc, served);
}

void convert(const api::Resource& from, const api::Resource& to, Value& doc) {
  if (&from == &to) return;
  to_stored(from, doc);
  to_served(to, doc);
}

store::ItemPtr served_item(const api::Resource& served, const store::ItemPtr& item) {
  const bool corrupt = item && served.custom && has_corrupt_top_level(item->value);
  store::ItemPtr stored = corrupt ? salvage_record(keys::stored(served), *item) : item;
  if (!stored || (served.custom ? served_as_stored(served, *stored) : !keys::converts(served))) {
    return stored;
  }
  Value doc = object_of(stored)->root();
  if (doc.empty()) {
    stored = salvage_record(keys::stored(served), *stored);
    doc = object_of(stored)->root();
  }
  if (served.custom && keys::converts(served)) prune(keys::stored(served), doc);
  // A default that was added to the CRD later may be large, and apply to each item of a long list.
  try {
    constexpr std::size_t kMinDefaultBytes = 256 * 1024, kMaxGrowth = 16;
    const AllocationLimit limit(served.custom ? kMinDefaultBytes + kMaxGrowth * stored->value.size()
                                              : SIZE_MAX);
    to_served(served, doc);
  } catch (const AllocationLimit::Exceeded&) {
    log::warn("registry", "serving an object without its CRD's newer defaults: they are too large",
              {{"key", stored->key}});
    doc = object_of(stored)->root();
    prune(served, doc);
    set_type(doc, served);
  }
  return with_document(*stored, doc);
}

std::size_t conversion_work(const api::Resource& served, const store::Item& item) {
  if (keys::converts(served)) return item.value.size();
  return served.custom ? item.value.size() / 4 : 0;  // usually only scanned
}

store::ItemPtr checked_item(const api::Resource& served, const store::ItemPtr& item) {
  if (!item || !is_undecodable(*item)) return served_item(served, item);
  return served_item(served, salvage_record(keys::stored(served), *item));
}

}  // namespace skiff::registry
