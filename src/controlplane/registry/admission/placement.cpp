// Admission plugins for pod placement: PodNodeSelector, PodTolerationRestriction,
// ExtendedResourceToleration, LimitPodHardAntiAffinityTopology, PodTopologyLabels.
#include <algorithm>
#include <map>
#include <set>

#include "admission/steps.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/extended_resources.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::registry::admission {
namespace {

namespace corev1 = api::corev1;

constexpr const char* kNodeSelector = "scheduler.alpha.kubernetes.io/node-selector";
constexpr const char* kDefaultTolerations = "scheduler.alpha.kubernetes.io/defaultTolerations";
constexpr const char* kAllowedTolerations = "scheduler.alpha.kubernetes.io/tolerationsWhitelist";
constexpr std::string_view kDefaultSelector = "clusterDefaultNodeSelector";
constexpr std::string_view kTopology[] = {"topology.kubernetes.io/zone",
                                          "topology.kubernetes.io/region"};

using Labels = std::map<std::string, std::string, std::less<>>;

// Parses `a=b,c=d`. Other selector operators are not supported here.
Result<Labels> parse_labels(const std::string& text) {
  SKIFF_TRY(const api::LabelSelector selector, api::LabelSelector::parse(text));
  Labels out;
  for (const auto& r : selector.requirements()) {
    if (r.op != api::LabelSelector::Operator::in || r.values.size() != 1) {
      return Error{Code::bad_request, "invalid selector: " + text + ": expected NAME=VALUE,..."};
    }
    out[r.key] = r.values.front();
  }
  return out;
}

Value annotations_of_namespace(const Call& call) {
  const ItemPtr ns = call.core.find_for(call.context, "namespaces", "", call.target.ns);
  return ns ? api::object_meta(object_of(ns)->root()).annotations().json() : Value();
}

std::string configured_selector(const Call& call, std::string_view name) {
  const auto& all = call.core.options.admission->node_selectors;
  const auto at = all.find(name);
  return at == all.end() ? "" : at->second;
}

Value no_schedule_toleration(std::string_view key) {
  Value out;
  api::edit<corev1::Toleration>(out)
      .set_key(key)
      .set_operator(corev1::TolerationOperator::kExists)
      .set_effect(corev1::TaintEffect::kNoSchedule);
  return out;
}

// An omitted operator means Equal, and an omitted effect matches all effects.
std::string_view operator_of(corev1::Toleration toleration) {
  return toleration.operator_().json().as_string_or("Equal");
}

// Whether `wide` tolerates everything that `narrow` does.
bool covers(const Value& wide_json, const Value& narrow_json) {
  if (wide_json == narrow_json) return true;
  const corev1::Toleration wide(wide_json);
  const corev1::Toleration narrow(narrow_json);
  const auto& key = wide.key();
  const auto effect = wide.effect();
  const bool exists = operator_of(wide) == "Exists";
  if (key != narrow.key() && !(key.empty() && exists)) return false;
  if (!effect.empty() && effect.str() != narrow.effect().str()) return false;
  if (effect == corev1::TaintEffect::kNoExecute && wide.has_toleration_seconds()) {
    if (!narrow.has_toleration_seconds()) return false;
    if (narrow.toleration_seconds() > wide.toleration_seconds()) return false;
  }
  const bool same_value = operator_of(narrow) == "Equal" && narrow.value() == wide.value();
  return exists || same_value;
}

// Merges two lists of tolerations, and drops those that another toleration covers.
Value merge(const Value& first, const Value& second) {
  std::vector<Value> all(first.items().begin(), first.items().end());
  all.insert(all.end(), second.items().begin(), second.items().end());
  // Validation rejects a list of this size, and comparing all pairs would take too long.
  constexpr std::size_t kMaxCompared = 1000;
  if (all.size() > kMaxCompared) return Value::array(std::move(all));
  Value merged = Value::array();
  for (std::size_t i = 0; i < all.size(); ++i) {
    const auto redundant = [&](const Value& other) { return covers(other, all[i]); };
    const auto kept = merged.items();
    if (std::any_of(kept.begin(), kept.end(), redundant)) continue;
    const auto covered_later = [&](const Value& other) {
      return !(other == all[i]) && covers(other, all[i]);
    };
    const auto next = all.begin() + static_cast<std::ptrdiff_t>(i) + 1;
    if (std::any_of(next, all.end(), covered_later)) continue;
    merged.push_back(all[i]);
  }
  return merged;
}

// Returns the tolerations in the namespace's annotation `name`, or `fallback` if it is absent.
Result<Value> tolerations_of(const Value& annotations, const char* name, const Value& fallback) {
  if (!annotations.has(name)) return fallback;
  const auto& text = annotations[name].as_string();
  if (text.empty()) return Value::array();
  return api::parse_json(text);
}

}  // namespace

Result<void> apply_node_selector(const Call& call, Value& pod) {
  const Value annotations = annotations_of_namespace(call);
  const std::string text = annotations.has(kNodeSelector)
                               ? annotations[kNodeSelector].as_string()
                               : configured_selector(call, kDefaultSelector);
  SKIFF_TRY(const Labels wanted, parse_labels(text));
  SKIFF_TRY(const Labels allowed, parse_labels(configured_selector(call, call.target.ns)));
  for (const auto& [name, value] : wanted) {
    const auto own = corev1::Pod(pod).spec().node_selector();
    if (own.contains(name) && own[name] != value) {
      return forbid(call, pod,
                    "pod node label selector conflicts with its namespace node label selector");
    }
    api::edit<corev1::Pod>(pod).spec().node_selector().set(name, value);
  }
  if (allowed.empty()) return {};
  for (const api::Member& m : corev1::Pod(pod).spec().node_selector().members()) {
    const auto at = allowed.find(m.name);
    if (at != allowed.end() && at->second == m.value.as_string()) continue;
    return forbid(call, pod,
                  "pod node label selector labels conflict with its namespace whitelist");
  }
  return {};
}

void merge_tolerations(Value& pod, const Value& extra) {
  const Value merged = merge(corev1::Pod(pod).spec().tolerations().json(), extra);
  if (merged.empty()) return;
  api::edit<corev1::Pod>(pod).spec().set_tolerations(api::ListView<corev1::Toleration>(merged));
}

Result<void> restrict_tolerations(Call& call, Value& pod, const Value* old) {
  const AdmissionSettings& settings = *call.core.options.admission;
  const Value annotations = annotations_of_namespace(call);
  Value extra = Value::array();
  if (old == nullptr) {
    SKIFF_TRY(extra,
              tolerations_of(annotations, kDefaultTolerations, settings.default_tolerations));
  }
  if (api::qos_class(pod) != "BestEffort") {
    extra.push_back(no_schedule_toleration("node.kubernetes.io/memory-pressure"));
  }
  if (!extra.empty()) merge_tolerations(pod, extra);
  return check_tolerations(call, pod);
}

Result<void> check_tolerations(const Call& call, const Value& pod) {
  const AdmissionSettings& settings = *call.core.options.admission;
  const Value annotations = annotations_of_namespace(call);
  SKIFF_TRY(const Value allowed,
            tolerations_of(annotations, kAllowedTolerations, settings.allowed_tolerations));
  if (allowed.empty()) return {};
  for (const auto toleration : corev1::Pod(pod).spec().tolerations()) {
    const auto list = allowed.items();
    const auto wide = [&](const Value& a) { return covers(a, toleration.json()); };
    if (std::any_of(list.begin(), list.end(), wide)) continue;
    const char* scope = annotations.has(kAllowedTolerations) ? "namespace" : "cluster";
    return forbid(call, pod,
                  "pod tolerations (possibly merged with namespace default tolerations) conflict "
                  "with its " +
                      std::string(scope) + " whitelist");
  }
  return {};
}

// Nodes with an extended resource can be tainted with its name, to reserve them for pods that
// request it.
void tolerate_extended_resources(Value& pod) {
  std::set<std::string> extended_resources;
  const auto spec = corev1::Pod(pod).spec();
  for (const auto list : {spec.containers(), spec.init_containers()}) {
    for (const auto c : list) {
      for (const api::Member& m : c.resources().requests().members()) {
        if (api::is_extended_resource(m.name)) extended_resources.emplace(m.name);
      }
    }
  }
  for (const auto given : spec.tolerations()) {
    if (given.json() == no_schedule_toleration(given.key())) extended_resources.erase(given.key());
  }
  for (const std::string& name : extended_resources) {
    const Value toleration = no_schedule_toleration(name);
    api::edit<corev1::Pod>(pod).spec().tolerations().add(corev1::Toleration(toleration));
  }
}

Result<void> limit_anti_affinity(const Call& call, const Value& pod) {
  constexpr std::string_view kHost = "kubernetes.io/hostname";
  const auto anti_affinity = corev1::Pod(pod).spec().affinity().pod_anti_affinity();
  for (const auto term : anti_affinity.required_during_scheduling_ignored_during_execution()) {
    const auto& key = term.topology_key();
    if (key == kHost) continue;
    return forbid(call, pod,
                  "affinity.PodAntiAffinity.RequiredDuringScheduling has TopologyKey " + key +
                      " but only key " + std::string(kHost) + " is allowed");
  }
  return {};
}

void copy_topology(const Core& core, std::string_view node, Value& doc) {
  if (node.empty() || !api::feature_enabled("PodTopologyLabelsAdmission")) return;
  const ItemPtr item = core.find("", "nodes", "", node);
  if (!item) return;
  const ObjectPtr object = object_of(item);
  const auto labels = api::object_meta(object->root()).labels();
  for (const std::string_view name : kTopology) {
    if (labels.contains(name)) {
      api::edit<api::metav1::PartialObjectMetadata>(doc).metadata().labels().set(name,
                                                                                 labels[name]);
    }
  }
}

}  // namespace skiff::registry::admission
