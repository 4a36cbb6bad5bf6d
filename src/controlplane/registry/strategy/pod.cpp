// The Pod strategy: server-managed fields and admission additions.
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/version.hpp"
#include "skiff/lib/base/budget.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::pods {
namespace {

namespace corev1 = api::corev1;

using corev1::Pod;

// Parses "runtime/default", "unconfined" or "localhost/NAME".
std::optional<api::Document<corev1::AppArmorProfile>> apparmor_profile(
    std::string_view annotation) {
  using Type = corev1::AppArmorProfileType;
  constexpr std::string_view kLocal = "localhost/";
  api::Document<corev1::AppArmorProfile> profile;
  if (annotation == "runtime/default") {
    profile.edit().set_type(Type::kRuntimeDefault);
  } else if (annotation == "unconfined") {
    profile.edit().set_type(Type::kUnconfined);
  } else if (annotation.starts_with(kLocal) && annotation.size() > kLocal.size()) {
    profile.edit()
        .set_type(Type::kLocalhost)
        .set_localhost_profile(annotation.substr(kLocal.size()));
  } else {
    return std::nullopt;
  }
  return profile;
}

constexpr std::string_view kAppArmorPrefix = "container.apparmor.security.beta.kubernetes.io/";
// For kubelets that read only the annotations.
constexpr api::Releases kAnnotatesAppArmor = api::Releases::until(33);

// The inverse of apparmor_profile(); empty for an unset or unknown type.
std::string apparmor_annotation(corev1::AppArmorProfile profile) {
  using Type = corev1::AppArmorProfileType;
  if (profile.type() == Type::kRuntimeDefault) return "runtime/default";
  if (profile.type() == Type::kUnconfined) return "unconfined";
  const bool is_local = profile.type() == Type::kLocalhost && profile.has_localhost_profile();
  return is_local ? "localhost/" + profile.localhost_profile() : "";
}

void annotate_apparmor_profiles(api::Editor<Pod> pod) {
  const corev1::PodSpec spec = pod.view().spec();
  const auto of_pod = spec.security_context().app_armor_profile();
  std::map<std::string, std::string> added;
  for (const auto list : {spec.init_containers(), spec.containers()}) {
    for (const corev1::Container container : list) {
      const auto own = container.security_context().app_armor_profile();
      added.emplace(std::string(kAppArmorPrefix) + container.name(),
                    apparmor_annotation(own.is_set() ? own : of_pod));
    }
  }
  for (const auto& [key, text] : added)
    if (!text.empty() && !pod.view().annotations().contains(key))
      pod.metadata().annotations().set(key, text);
}

// Converts the deprecated AppArmor annotations to appArmorProfile fields (KEP-24).
void convert_apparmor_annotations(Call& call, api::Editor<Pod> pod) {
  const auto spec = pod.spec();
  const auto annotations = pod.view().annotations();
  const auto of_pod = spec.view().security_context().app_armor_profile();
  std::set<std::string> converted;  // validation has yet to refuse a repeated name
  for (const auto list : {spec.init_containers(), spec.containers()}) {
    for (const auto container : list.items()) {
      const std::string key = std::string(kAppArmorPrefix) + container.view().name();
      if (!annotations.contains(key) || container.view().security_context().has_app_armor_profile())
        continue;
      if (!converted.insert(key).second) continue;
      const auto profile = apparmor_profile(annotations[key]);
      if (profile && **profile == of_pod) continue;
      call.warn("metadata.annotations[" + key +
                "]: deprecated since v1.30; use the \"appArmorProfile\" field instead");
      if (profile) container.security_context().set_app_armor_profile(*profile);
    }
  }
}

// Adds the pod's own values of `keys`, the matchLabelKeys or mismatchLabelKeys of an affinity term
// or a topology spread constraint, to its selector (KEP-3633, KEP-3243).
template <class Term>
void merge_label_keys(api::Editor<Term> term, api::ListView<std::string> keys, std::string_view op,
                      api::MapView<std::string> labels, Budget& bytes) {
  constexpr std::size_t kMaxExpressions = 1000;  // validation rejects more
  constexpr std::size_t kExpressionBytes = 256;
  if (keys.empty() || !term.view().has_label_selector()) return;
  const auto expressions = term.label_selector().match_expressions();
  // A pod that is created again from an export already has them.
  std::set<std::string> given;
  for (const auto requirement : expressions.view()) {
    const auto values = requirement.values();
    if (requirement.operator_() == op && values.size() == 1 &&
        values[0] == labels[requirement.key()])
      given.insert(requirement.key());
  }
  for (const auto& key : keys) {
    if (!labels.contains(key) || given.contains(key)) continue;
    if (expressions.view().size() > kMaxExpressions) return;
    if (!bytes.spend(kExpressionBytes + key.size() + labels[key].size())) return;
    expressions.add().set_key(key).set_operator(op).values().add(labels[key]);
  }
}

// `Affinity` is PodAffinity or PodAntiAffinity.
template <class Affinity>
void merge_affinity_keys(api::Editor<Affinity> affinity, api::MapView<std::string> labels,
                         Budget& bytes) {
  auto terms = affinity.required_during_scheduling_ignored_during_execution().items();
  for (const auto weighted :
       affinity.preferred_during_scheduling_ignored_during_execution().items()) {
    if (weighted.view().pod_affinity_term().is_set()) terms.push_back(weighted.pod_affinity_term());
  }
  for (const auto term : terms) {
    merge_label_keys(term, term.view().match_label_keys(), "In", labels, bytes);
    merge_label_keys(term, term.view().mismatch_label_keys(), "NotIn", labels, bytes);
  }
}

Result<void> merge_all_label_keys(api::Editor<Pod> pod) {
  Budget bytes(1U << 20U);
  const auto spec = pod.spec();
  const auto labels = pod.view().labels();
  const corev1::Affinity affinity = spec.view().affinity();
  if (affinity.has_pod_affinity())
    merge_affinity_keys(spec.affinity().pod_affinity(), labels, bytes);
  if (affinity.has_pod_anti_affinity())
    merge_affinity_keys(spec.affinity().pod_anti_affinity(), labels, bytes);
  if (api::feature_enabled("MatchLabelKeysInPodTopologySpreadSelectorMerge")) {
    for (const auto constraint : spec.topology_spread_constraints().items())
      merge_label_keys(constraint, constraint.view().match_label_keys(), "In", labels, bytes);
  }
  if (!bytes.exceeded()) return {};
  return Error{Code::too_large,
               "the pod's matchLabelKeys and mismatchLabelKeys add too much to its selectors"};
}

// Returns whether it has added any.
bool add_huge_pages(api::Editor<corev1::ResourceRequirements> resources,
                    const api::ResourceList& limits) {
  bool added = false;
  for (const auto& [name, amount] : limits) {
    if (!name.starts_with("hugepages-") || resources.view().requests().contains(name) ||
        resources.view().limits().contains(name))
      continue;
    resources.requests().set(name, Value(amount.to_string()));
    resources.limits().set(name, Value(amount.to_string()));
    added = true;
  }
  return added;
}

// KEP-2837: a pod that has any pod-level resource gets the huge pages of its containers, and with
// them their requests. Since 1.37 it always gets those, and also their limits if all of them have
// one. These are not defaults of the schema, which would change the spec of a pod of 0.1.0.
void complete_pod_resources(api::Editor<Pod> pod) {
  const corev1::PodSpec spec = pod.view().spec();
  if (spec.resources().requests().empty() && spec.resources().limits().empty()) return;
  api::Document<Pod> containers;
  containers.edit().spec().set_containers(spec.containers());
  containers.edit().spec().set_init_containers(if_set(spec.init_containers()));
  const api::ResourceList requests = api::container_requests(spec.json());
  const api::ResourceList limits = api::pod_limits(containers.json());
  const bool completes_all = api::feature_enabled("PodLevelResourcesFixDefaulting");
  if (!add_huge_pages(pod.spec().resources(), limits) && !completes_all) return;
  for (const std::string name : {"cpu", "memory"}) {
    const auto resources = pod.spec().resources();
    if (!resources.view().requests().contains(name) && requests.contains(name))
      resources.requests().set(name, Value(requests.at(name).to_string()));
    if (!completes_all) continue;
    const auto request = api::read_quantity(resources.view().requests()[name]);
    const auto is_limited = [&](corev1::Container c) {
      return c.resources().limits().contains(name);
    };
    if (!request || resources.view().limits().contains(name) || !limits.contains(name) ||
        !std::ranges::all_of(containers->spec().containers(), is_limited) ||
        !std::ranges::all_of(containers->spec().init_containers(), is_limited))
      continue;
    resources.limits().set(name, Value(std::max(*request, limits.at(name)).to_string()));
  }
}

// A client that does not know observedGeneration must not reset it. Conditions of the same type are
// paired in order.
void keep_observed_generations(api::Editor<corev1::PodStatus> status, corev1::PodStatus old) {
  if (status.view().observed_generation() == 0 && old.observed_generation() != 0)
    status.set_observed_generation(old.observed_generation());
  const auto is_unset = [](corev1::PodCondition c) { return c.observed_generation() == 0; };
  if (std::ranges::none_of(status.view().conditions(), is_unset)) return;
  std::multimap<std::string_view, std::int64_t> before;
  for (const auto c : old.conditions()) before.emplace(c.type(), c.observed_generation());
  for (const auto condition : status.conditions().items()) {
    const auto [first, last] = before.equal_range(condition.view().type());
    if (first == last) continue;
    if (is_unset(condition.view()) && first->second != 0)
      condition.set_observed_generation(first->second);
    before.erase(first);
  }
}

}  // namespace

bool mounts_token(corev1::Container container) {
  return std::ranges::any_of(container.volume_mounts(),
                             [](auto mount) { return mount.mount_path() == kTokenPath; });
}

Result<void> on_create(Call& call, Value& doc) {
  const auto pod = api::edit<Pod>(doc);
  SKIFF_CHECK(merge_all_label_keys(pod));
  complete_pod_resources(pod);
  if (pod.view().spec().os().name() != corev1::OSName::kWindows) {
    if (!pod.view().annotations().empty()) convert_apparmor_annotations(call, pod);
    if (kAnnotatesAppArmor.in_effect()) annotate_apparmor_profiles(pod);
  }
  api::Document<corev1::PodStatus> status;
  status.edit().set_phase("Pending");
  if (!pod.view().spec().scheduling_gates().empty()) {
    constexpr std::string_view kLastProbeTime = "lastProbeTime";  // an explicit null, as upstream
    const auto gated =
        status.edit().conditions().add().set_type("PodScheduled").set_status("False");
    gated.json().set(kLastProbeTime, nullptr);
    gated.set_last_transition_time(call.core.now())
        .set_reason("SchedulingGated")
        .set_message("Scheduling is blocked due to non-empty scheduling gates");
  }
  // The QoS class depends on LimitRange defaults.
  status.edit().set_qos_class(api::qos_class(doc));
  pod.set_status(std::move(status));
  return {};
}

void on_status(Call&, Value& doc, const Value& old) {
  edit_metadata(doc)
      .set_owner_references(if_set(api::object_meta(old).owner_references()))
      .set_deletion_timestamp(api::omit_empty(api::object_meta(old).deletion_timestamp()));
  const auto status = api::edit<Pod>(doc).status();
  const auto& qos = Pod(old).status().qos_class();
  if (status.view().qos_class().empty() && !qos.empty()) status.set_qos_class(qos);
  keep_observed_generations(status, Pod(old).status());
}

// An update need not repeat what the Priority plugin has computed.
void before_admission(Call&, Value& doc, const Value* old) {
  if (!old) return;
  const auto spec = api::edit<Pod>(doc).spec();
  const corev1::PodSpec now = spec.view(), before = Pod(*old).spec();
  if (!now.has_priority() && before.has_priority()) spec.set_priority(before.priority());
  if (!now.has_preemption_policy() && before.has_preemption_policy())
    spec.set_preemption_policy(before.preemption_policy());
}

std::int64_t grace_period(const Value& doc, std::optional<std::int64_t> requested) {
  const Pod pod(doc);
  if (pod.spec().node_name().empty() || api::is_pod_terminal(pod)) return 0;
  const std::int64_t seconds = requested.value_or(pod.spec().termination_grace_period_seconds());
  return seconds < 0 ? 1 : seconds;
}

}  // namespace skiff::registry::pods
