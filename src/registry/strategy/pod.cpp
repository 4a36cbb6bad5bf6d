// The Pod strategy: server-managed fields and admission additions.
#include "skiff/api/helpers/pod.hpp"
#include "core/errors.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/quantity.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::pods {
namespace {

namespace corev1 = api::corev1;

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

// Copies the ServiceAccount token volume and its mounts from `old`.
void keep_token(api::Editor<corev1::PodSpec> spec, corev1::PodSpec old) {
  std::string name;
  for (const auto v : old.volumes()) {
    if (!v.name().starts_with(kTokenVolume)) continue;
    const auto have = spec.view().volumes().json().items();
    if (std::find(have.begin(), have.end(), v.json()) != have.end()) return;
    name = v.name();
    spec.volumes().add(v);
  }
  if (name.empty()) return;
  for (const auto& [containers, before] :
       {std::pair(spec.init_containers().items(), old.init_containers()),
        std::pair(spec.containers().items(), old.containers())}) {
    for (std::size_t i = 0; i < containers.size(); ++i) {
      for (const auto mount : before[i].volume_mounts()) {
        if (mount.name() != name || mounts_token(containers[i].view())) continue;
        containers[i].volume_mounts().add(mount);
      }
    }
  }
}

// Copies what admission added at creation into an update that lacks it, so that a Pod can be
// replaced from its original manifest.
void keep_added(Value& pod, const Value& old) {
  const auto spec = api::edit<corev1::Pod>(pod).spec();
  const corev1::PodSpec now = spec.view(), before = corev1::Pod(old).spec();
  if (now.service_account_name().empty() && !before.service_account_name().empty())
    spec.set_service_account_name(before.service_account_name());
  if (now.service_account().empty() && !before.service_account().empty())
    spec.set_service_account(before.service_account());
  if (!now.has_priority() && before.has_priority()) spec.set_priority(before.priority());
  if (now.priority_class_name().empty() && !before.priority_class_name().empty())
    spec.set_priority_class_name(before.priority_class_name());
  if (!now.has_preemption_policy() && before.has_preemption_policy())
    spec.set_preemption_policy(before.preemption_policy());
  if (!now.image_pull_secrets().is_set() && before.image_pull_secrets().is_set())
    spec.set_image_pull_secrets(before.image_pull_secrets());
  keep_token(spec, before);
}

}  // namespace

bool mounts_token(corev1::Container container) {
  return std::ranges::any_of(container.volume_mounts(),
                             [](auto mount) { return mount.mount_path() == kTokenPath; });
}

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
  if (old) keep_added(doc, *old);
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
