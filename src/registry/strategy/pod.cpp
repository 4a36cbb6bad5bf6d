// The Pod strategy: server-managed fields and admission additions.
#include "skiff/api/helpers/pod.hpp"
#include "errors.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/views/core.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::pods {
namespace {

// "runtime/default", "unconfined", "localhost/NAME" as a field; null for anything else.
Value apparmor_field(std::string_view annotation) {
  constexpr std::string_view kLocal = "localhost/";
  if (annotation == "runtime/default") return Value::object({{"type", "RuntimeDefault"}});
  if (annotation == "unconfined") return Value::object({{"type", "Unconfined"}});
  if (!annotation.starts_with(kLocal) || annotation.size() == kLocal.size()) return {};
  return Value::object(
      {{"type", "Localhost"}, {"localhostProfile", annotation.substr(kLocal.size())}});
}

// Converts the deprecated AppArmor annotations to appArmorProfile fields (KEP-24).
void adopt_apparmor(Call& call, Value& doc) {
  const Value annotations = doc["metadata"]["annotations"];
  const Value of_pod = api::corev1::Pod(doc).spec().security_context().app_armor_profile().json();
  for (const char* list : {"initContainers", "containers"}) {
    Value* containers = doc.member("spec").find(list);
    if (containers == nullptr) continue;
    for (Value& c : containers->mutable_items()) {
      const api::corev1::Container container(c);
      const std::string key = "container.apparmor.security.beta.kubernetes.io/" + container.name();
      const Value* annotation = annotations.find(key);
      if (annotation == nullptr || container.security_context().has_app_armor_profile()) continue;
      Value field = apparmor_field(annotation->as_string());
      if (field.is_object() && field == of_pod) continue;
      call.warn("metadata.annotations[" + key +
                "]: deprecated since v1.30; use the \"appArmorProfile\" field instead");
      if (field.is_object()) c.member("securityContext").set("appArmorProfile", std::move(field));
    }
  }
}

// Adds the pod's own values of matchLabelKeys and mismatchLabelKeys to the selector of an affinity
// term or a topology spread constraint (KEP-3633, KEP-3243).
void merge_label_keys(Value& term, const Value& labels) {
  constexpr std::size_t kMaxExpressions = 1000;  // validation rejects more
  if (!term["labelSelector"].is_object()) return;
  for (const auto& [list, op] :
       {std::pair("matchLabelKeys", "In"), std::pair("mismatchLabelKeys", "NotIn")}) {
    for (const Value& key : term[list].items()) {
      const Value* value = labels.find(key.as_string());
      if (!value) continue;
      Value requirement =
          Value::object({{"key", key}, {"operator", op}, {"values", Value::array({*value})}});
      // A pod that is created again from an export already has it.
      Value& expressions = term.member("labelSelector").member("matchExpressions");
      if (expressions.size() > kMaxExpressions) return;
      if (std::ranges::count(expressions.items(), requirement) == 0)
        expressions.push_back(std::move(requirement));
    }
  }
}

// Finds the terms and constraints below `value`.
void merge_label_keys_below(Value& value, const Value& labels) {
  if (value.has("topologyKey")) return merge_label_keys(value, labels);
  if (value.is_array()) {
    for (Value& item : value.mutable_items()) merge_label_keys_below(item, labels);
  } else if (value.is_object()) {
    for (api::Member& m : value.mutable_members())
      if (m.name != "nodeAffinity") merge_label_keys_below(m.value, labels);
  }
}

}  // namespace

Result<void> on_create(Call& call, Value& doc) {
  for (const char* field : {"affinity", "topologySpreadConstraints"})
    if (Value* value = doc.member("spec").find(field))
      merge_label_keys_below(*value, doc["metadata"]["labels"]);
  if (!doc["metadata"]["annotations"].empty() &&
      doc["spec"]["os"]["name"].as_string() != "windows") {
    adopt_apparmor(call, doc);
  }
  Value status = Value::object({{"phase", "Pending"}});
  if (!doc["spec"]["schedulingGates"].empty()) {
    Value gated = Value::object({{"type", "PodScheduled"},
                                 {"status", "False"},
                                 {"lastProbeTime", nullptr},
                                 {"lastTransitionTime", call.core.now()},
                                 {"reason", "SchedulingGated"},
                                 {"message",
                                  "Scheduling is blocked due to non-empty scheduling "
                                  "gates"}});
    status.set("conditions", Value::array({std::move(gated)}));
  }
  // The QoS class depends on LimitRange defaults.
  status.set("qosClass", api::qos_class(doc));
  doc.set("status", std::move(status));
  return {};
}

Result<void> on_update(Call&, Value& doc, const Value&) {
  // The last gate is gone: the scheduler takes over the condition.
  if (!doc["spec"]["schedulingGates"].empty()) return {};
  Value* status = doc.find("status");
  Value* conditions = status ? status->find("conditions") : nullptr;
  if (!conditions) return {};
  for (Value& c : conditions->mutable_items()) {
    if (c["type"].as_string() == "PodScheduled" && c["reason"].as_string() == "SchedulingGated") {
      c.set("reason", "SchedulingGatesEliminated");
      c.erase("message");
    }
  }
  return {};
}

void on_status(Call&, Value& doc, const Value& old) {
  Value& metadata = doc.member("metadata");
  const Value& owners = old["metadata"]["ownerReferences"];
  if (owners.is_null()) {
    metadata.erase("ownerReferences");
  } else {
    metadata.set("ownerReferences", owners);
  }
  Value& status = doc.member("status");
  // Keep podIP and podIPs[0] consistent. podIP takes precedence.
  const Value one = status["podIP"], first = status["podIPs"][std::size_t{0}]["ip"];
  if (one.is_null() && !first.is_null()) status.set("podIP", first);
  if (!one.is_null() && one != first)
    status.set("podIPs", Value::array({Value::object({{"ip", one}})}));
  if (status["qosClass"].is_null() && !old["status"]["qosClass"].is_null()) {
    status.set("qosClass", old["status"]["qosClass"]);
  }
}

void before_admission(Call&, Value& doc, const Value* old) {
  if (old) admission::keep_added(doc, *old);
}

std::int64_t grace(const Value& doc, std::optional<std::int64_t> requested) {
  const Value& spec = doc["spec"];
  const std::string& phase = doc["status"]["phase"].as_string();
  std::int64_t seconds = requested.value_or(spec["terminationGracePeriodSeconds"].as_int(0));
  if (spec["nodeName"].as_string().empty() || api::is_terminal_phase(phase)) {
    seconds = 0;
  }
  return seconds < 0 ? 1 : seconds;
}

}  // namespace skiff::registry::pods
