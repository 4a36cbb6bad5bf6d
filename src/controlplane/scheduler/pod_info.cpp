// Extracts the pod fields that the scheduler needs.
#include "skiff/controlplane/scheduler/pod_info.hpp"

#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/sharing.hpp"
#include "skiff/lib/base/budget.hpp"

namespace skiff::scheduler {
namespace {

using api::LabelSelector;
using api::Value;

// The API has merged matchLabelKeys and mismatchLabelKeys into the selector.
AffinityTerm affinity_term(corev1::PodAffinityTerm term, corev1::Pod pod) {
  AffinityTerm out;
  if (auto selector = LabelSelector::from(term.label_selector().json()))
    out.selector = std::move(*selector);
  out.namespaces = api::to_vector(term.namespaces());
  if (term.has_namespace_selector()) {
    if (auto selector = LabelSelector::from(term.namespace_selector().json())) {
      out.ns_selector = std::move(*selector);
    }
  } else if (out.namespaces.empty()) {
    out.namespaces.push_back(pod.ns());
  }
  out.topology_key = term.topology_key();
  return out;
}

// `Affinity` is PodAffinity or PodAntiAffinity.
template <class Affinity>
void read_affinity_terms(Affinity affinity, corev1::Pod pod, std::vector<AffinityTerm>& required,
                         std::vector<AffinityTerm>& preferred) {
  for (const auto term : affinity.required_during_scheduling_ignored_during_execution()) {
    required.push_back(affinity_term(term, pod));
  }
  for (const auto weighted : affinity.preferred_during_scheduling_ignored_during_execution()) {
    preferred.push_back(affinity_term(weighted.pod_affinity_term(), pod));
    preferred.back().weight = weighted.weight();
  }
}

Resources to_resources(const api::ResourceList& amounts) {
  Resources r;
  for (const auto& [name, amount] : amounts) {
    const Resources::Field field = Resources::field_of(name);
    (field != nullptr ? r.*field : r.scalar[name]) =
        name == "cpu" ? amount.milli_value() : amount.value();
  }
  return r;
}

const api::ResourceOptions& scoring_defaults() {
  static const api::ResourceOptions options{
      .container_defaults = api::amounts_of(Value::object({{"cpu", "100m"}, {"memory", "200Mi"}}))};
  return options;
}

void collect_host_ports(corev1::PodSpec spec, std::vector<HostPort>& out) {
  const auto collect = [&](corev1::Container container) {
    for (const corev1::ContainerPort p : container.ports()) {
      if (p.host_port() <= 0) continue;
      out.push_back({p.protocol().empty() ? "TCP" : p.protocol().str(),
                     p.host_ip().empty() ? "0.0.0.0" : p.host_ip(), p.host_port()});
    }
  };
  for (const corev1::Container c : spec.containers()) collect(c);
  for (const corev1::Container c : spec.init_containers()) {
    if (api::is_sidecar(c)) collect(c);
  }
  // NodePorts uses binary search.
  std::ranges::sort(out, {}, [](const HostPort& p) { return std::tie(p.protocol, p.port, p.ip); });
}

// Normalizes an image name to the form in the node status.
std::string with_tag(const api::String& image) {
  const std::size_t slash = image.rfind('/');
  const std::size_t colon = image.rfind(':');
  const bool tagged = colon != std::string::npos && (slash == std::string::npos || colon > slash);
  return tagged ? image : image + ":latest";
}

// Returns the node names that the term allows, or nullopt if it allows any.
std::optional<std::vector<std::string>> names_of(const api::NodeSelectorTerm& term) {
  for (const LabelSelector::Requirement& r : term.fields) {
    if (r.key == "metadata.name" && r.op == LabelSelector::Operator::in) return r.values;
  }
  return std::nullopt;
}

std::vector<std::string> required_node_names(const std::vector<api::NodeSelectorTerm>& terms) {
  std::vector<std::string> out;
  std::set<std::string> seen;
  for (const api::NodeSelectorTerm& term : terms) {
    const auto names = names_of(term);
    if (!names) return {};
    for (const std::string& name : *names) {
      if (seen.insert(name).second) out.push_back(name);
    }
  }
  return out;
}

std::shared_ptr<const PodDemands> demands_of(corev1::Pod pod, const PodInfo* similar) {
  const corev1::PodSpec spec = pod.spec();
  PodDemands out;
  out.scheduler_name = spec.scheduler_name();
  const auto controller = api::controller_of(pod);
  for (const char* kind : {"ReplicaSet", "ReplicationController", "StatefulSet"}) {
    if (controller.kind() == kind) out.controller_uid = controller.uid();
  }
  out.requests = to_resources(api::pod_requests(pod.json()));
  out.nonzero_requests = to_resources(api::pod_requests(pod.json(), scoring_defaults()));
  collect_host_ports(spec, out.host_ports);
  for (const auto containers : {spec.init_containers(), spec.containers()}) {
    for (const corev1::Container c : containers) {
      out.images.push_back(with_tag(c.image()));
      for (const auto rule : c.restart_policy_rules()) {
        if (rule.action() == corev1::ContainerRestartRuleAction::kRestartAllContainers)
          out.restarts_all_containers = api::feature_enabled("NodeDeclaredFeatures");
      }
    }
  }
  for (const corev1::Volume volume : spec.volumes()) {
    if (volume.has_image()) out.images.push_back(with_tag(volume.image().reference()));
  }
  if (similar != nullptr && *similar->demands == out) return similar->demands;
  return std::make_shared<const PodDemands>(std::move(out));
}

// Compares everything that constraints_of() reads.
bool same_constraints(corev1::Pod a, corev1::Pod b) {
  const auto terms = [](corev1::PodSpec spec) {
    return std::tuple(spec.tolerations(), spec.node_selector(), spec.affinity(),
                      spec.topology_spread_constraints());
  };
  if (a.ns() != b.ns() || terms(a.spec()) != terms(b.spec())) return false;
  const auto reads_labels = [](auto constraint) { return !constraint.match_label_keys().empty(); };
  return std::ranges::none_of(a.spec().topology_spread_constraints(), reads_labels) ||
         a.labels() == b.labels();
}

std::shared_ptr<const PodConstraints> constraints_of(corev1::Pod pod, const PodInfo* similar) {
  if (similar != nullptr && same_constraints(pod, *similar->object)) return similar->constraints;
  const corev1::PodSpec spec = pod.spec();
  PodConstraints out;
  for (const auto t : spec.tolerations()) out.tolerations.push_back(Toleration::parse(t.json()));
  out.node_affinity = api::PodNodeAffinity::parse(spec.json());
  if (const auto& required = out.node_affinity.terms.required)
    out.pinned_nodes = required_node_names(*required);
  read_affinity_terms(spec.affinity().pod_affinity(), pod, out.required_affinity_terms,
                      out.preferred_affinity_terms);
  read_affinity_terms(spec.affinity().pod_anti_affinity(), pod, out.required_anti_affinity_terms,
                      out.preferred_anti_affinity_terms);
  // More than a pod can have when it is created, so only labels that were added later exceed it.
  Budget label_keys(4096);
  for (const auto c : spec.topology_spread_constraints()) {
    out.spread_constraints.push_back(SpreadConstraint::parse(c));
    for (const auto& name : c.match_label_keys()) {
      if (const Value* value = pod.labels().json().find(name); value && label_keys.spend(1))
        out.spread_constraints.back().selector.add(
            {name, LabelSelector::Operator::in, {value->as_string()}});
    }
  }
  return std::make_shared<const PodConstraints>(std::move(out));
}

}  // namespace

SpreadConstraint SpreadConstraint::parse(corev1::TopologySpreadConstraint c) {
  constexpr auto kHonor = corev1::NodeInclusionPolicy::kHonor;
  SpreadConstraint out;
  if (c.max_skew() != 0) out.max_skew = c.max_skew();
  out.topology_key = c.topology_key();
  out.hard = c.when_unsatisfiable() != corev1::UnsatisfiableConstraintAction::kScheduleAnyway;
  if (auto selector = LabelSelector::from(c.label_selector().json()))
    out.selector = std::move(*selector);
  if (c.has_min_domains()) out.min_domains = c.min_domains();
  out.honor_affinity = c.node_affinity_policy().empty() || c.node_affinity_policy() == kHonor;
  out.honor_taints = c.node_taints_policy() == kHonor;
  return out;
}

void Resources::add(const Resources& o, int factor) {
  milli_cpu += factor * o.milli_cpu;
  memory += factor * o.memory;
  ephemeral_storage += factor * o.ephemeral_storage;
  for (const auto& [name, amount] : o.scalar) scalar[name] += factor * amount;
}

Resources::Field Resources::field_of(std::string_view name) {
  if (name == "cpu") return &Resources::milli_cpu;
  if (name == "memory") return &Resources::memory;
  if (name == "ephemeral-storage") return &Resources::ephemeral_storage;
  return name == "pods" ? &Resources::pods : nullptr;
}

Resources Resources::parse(api::MapView<Value> quantities) {
  return to_resources(api::amounts_of(quantities.json()));
}

bool HostPort::conflicts(const HostPort& o) const {
  return port == o.port && protocol == o.protocol &&
         (ip == o.ip || ip == "0.0.0.0" || o.ip == "0.0.0.0");
}

PodInfo::PodInfo(Ptr<corev1::Pod> source, const PodInfo* similar)
    : object(std::move(source)),
      demands(demands_of(*object, similar)),
      constraints(constraints_of(*object, similar)) {
  const corev1::Pod pod = *object;
  const corev1::PodSpec spec = pod.spec();
  key = pod.key();
  uid = pod.uid();
  node_name = spec.node_name();
  priority = spec.priority();
  can_preempt = spec.preemption_policy() != corev1::PreemptionPolicy::kNever;
  nominated_node = pod.status().nominated_node_name();
  start_time = pod.status().start_time();
  terminal = api::is_pod_terminal(pod);
  deleting = pod.deleting();
  gated = !spec.scheduling_gates().empty();
  labels = api::share(pod.labels().json());
  pvc_names = api::pvc_names(pod);
}

bool PodInfo::same_template(const PodInfo& other) const {
  return priority == other.priority && (demands == other.demands || *demands == *other.demands) &&
         labels == other.labels &&
         (constraints == other.constraints || same_constraints(*object, *other.object));
}

bool PodInfo::tolerates(const Taint& taint) const {
  return std::ranges::any_of(tolerations, [&](const Toleration& t) { return t.tolerates(taint); });
}

}  // namespace skiff::scheduler
