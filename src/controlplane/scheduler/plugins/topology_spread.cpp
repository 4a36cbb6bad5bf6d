// PodTopologySpread: KEP-895, KEP-3022 (minDomains), KEP-3094 (inclusion policies), KEP-1258
// (defaults).
#include <fmt/format.h>

#include <cmath>

#include "plugins/domain_counts.hpp"
#include "plugins/plugins.hpp"

namespace skiff::scheduler::plugins {
namespace {

constexpr const char* kZone = "topology.kubernetes.io/zone";
// maxSkew of the default constraints.
constexpr std::int64_t kHostnameMaxSkew = 3;
constexpr std::int64_t kZoneMaxSkew = 5;
constexpr std::int64_t kNotScored = -1;  // the node lacks a topology label

// Matching pods per domain (value of the topology key) for one constraint.
struct ConstraintCounts {
  ConstraintCounts(SpreadConstraint c, const Snapshot& snapshot)
      : constraint(std::move(c)),
        pods(snapshot, constraint.topology_key),
        eligible(snapshot.nodes().size()) {}

  // With fewer than minDomains domains, the missing ones count as empty.
  std::int64_t minimum() const {
    return domains_by_count.empty() || domains < constraint.min_domains
               ? 0
               : domains_by_count.begin()->first;
  }
  void add(const NodeInfo& node, std::int64_t amount) {
    if (amount == 0 || !eligible[node.position]) return;
    const auto level = domains_by_count.find(pods.at(node));
    if (--level->second == 0) domains_by_count.erase(level);
    pods.add(node, amount);
    ++domains_by_count[pods.at(node)];
  }

  SpreadConstraint constraint;
  DomainCounts pods;
  std::vector<bool> eligible;                             // nodes whose pods count, by position
  std::int64_t domains = 0;                               // with such a node
  std::map<std::int64_t, std::int64_t> domains_by_count;  // pod count -> number of domains
  bool self_match = false;
};

// For a pod without constraints: the pods of its controller or Services, by node and by zone.
struct SystemDefaultCounts {
  SystemDefaultCounts(SpreadConstraint c, const Snapshot& snapshot)
      : members(std::move(c)), nodes(snapshot.nodes().size()), zones(snapshot, kZone) {}
  void add(const NodeInfo& node, std::int64_t amount) {
    nodes[node.position] += amount;
    zones.add(node, amount);
  }

  SpreadConstraint members;
  std::vector<std::int64_t> nodes;  // by position
  DomainCounts zones;
};

struct SpreadState final : StateData {
  std::vector<ConstraintCounts> hard;
  std::vector<ConstraintCounts> soft;
  std::unique_ptr<SystemDefaultCounts> system_defaults;
};

// A constraint over few domains weighs less than one over many.
double weight_of(std::size_t domains) { return std::log(static_cast<double>(domains) + 2); }

bool counts_node(const SpreadConstraint& c, const PodInfo& pod, const NodeInfo& node) {
  if (c.honor_affinity && !pod.node_affinity.allows(node.labels, node.name)) return false;
  if (!c.honor_taints) return true;
  return std::none_of(node.taints.begin(), node.taints.end(), [&](const Taint& t) {
    return (t.effect == "NoSchedule" || t.effect == "NoExecute") && !pod.tolerates(t);
  });
}

bool counts_pod(const SpreadConstraint& c, const PodInfo& pod, const PodInfo& other) {
  if (other.deleting || other.key.ns != pod.key.ns) return false;
  if (!c.controller_uid.empty()) return other.controller_uid == c.controller_uid;
  return !c.selector.empty() && c.selector.matches(other.labels);
}

std::int64_t matching_pods(const SpreadConstraint& c, const PodInfo& pod, const NodeInfo& node) {
  return std::count_if(node.pods.begin(), node.pods.end(),
                       [&](const PodInfoPtr& other) { return counts_pod(c, pod, *other); });
}

// A node counts for the hard (or soft) constraints only if it has the labels of all of them.
bool has_all_keys(const std::vector<SpreadConstraint>& constraints, bool hard,
                  const NodeInfo& node) {
  return std::all_of(constraints.begin(), constraints.end(), [&](const SpreadConstraint& c) {
    return c.hard != hard || node.label(c.topology_key) != nullptr;
  });
}

ConstraintCounts count(const SpreadConstraint& c, const std::vector<SpreadConstraint>& all,
                       const PodInfo& pod, const Snapshot& snapshot) {
  ConstraintCounts out(c, snapshot);
  out.self_match = !c.controller_uid.empty() || c.selector.matches(pod.labels);
  std::vector<bool> seen(out.pods.topology().size());
  for (const NodeInfo* node : snapshot.nodes()) {
    if (!has_all_keys(all, c.hard, *node) || !counts_node(c, pod, *node)) continue;
    out.eligible[node->position] = true;
    if (const std::uint32_t domain = out.pods.topology().domain_of(*node); !seen[domain]) {
      seen[domain] = true;
      ++out.domains;
      ++out.domains_by_count[0];
    }
    out.add(*node, matching_pods(c, pod, *node));
  }
  return out;
}

// Returns null for pods that have neither a controller nor a Service, or are pinned to one node.
std::unique_ptr<SystemDefaultCounts> count_for_system_defaults(const PodInfo& pod,
                                                               const Snapshot& snapshot) {
  if (pod.pinned_nodes.size() == 1) return nullptr;
  const bool owned = !pod.controller_uid.empty();
  SpreadConstraint members;
  members.controller_uid = pod.controller_uid;
  if (!owned) members.selector = snapshot.service_selector_of(pod);
  if (!owned && members.selector.empty()) return nullptr;
  auto out = std::make_unique<SystemDefaultCounts>(members, snapshot);
  if (owned) {
    for (const auto& [node, pods] : snapshot.pod_counts_of_controller(pod.controller_uid)) {
      if (node->exists() && counts_node(members, pod, *node)) out->add(*node, pods);
    }
  } else {
    for (const NodeInfo* node : snapshot.nodes()) {
      if (counts_node(members, pod, *node)) out->add(*node, matching_pods(members, pod, *node));
    }
  }
  return out;
}

// The number of domains among the nodes that are scored. Nodes without the label form one.
std::size_t count_domains(const Topology& topology, const std::vector<const NodeInfo*>& nodes,
                          const std::vector<std::int64_t>& scores) {
  std::vector<bool> seen(topology.size() + 1);
  std::size_t domains = 0;
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    const std::size_t domain =
        std::min<std::size_t>(topology.domain_of(*nodes[i]), topology.size());
    if (scores[i] == kNotScored || seen[domain]) continue;
    seen[domain] = true;
    ++domains;
  }
  return domains;
}

double penalty(std::int64_t pods, double weight, std::int64_t max_skew) {
  return static_cast<double>(pods) * weight + static_cast<double>(max_skew - 1);
}

}  // namespace

void PodTopologySpread::pre_filter(CycleState& state, const PodInfo& pod,
                                   const Snapshot& snapshot) const {
  auto spread = std::make_unique<SpreadState>();
  std::vector<SpreadConstraint> defaults;
  if (pod.spread_constraints.empty() && args_.system_defaulted) {
    spread->system_defaults = count_for_system_defaults(pod, snapshot);
  } else if (pod.spread_constraints.empty() && !args_.default_constraints.empty()) {
    const api::LabelSelector selector = snapshot.service_selector_of(pod);
    if (!pod.controller_uid.empty() || !selector.empty()) defaults = args_.default_constraints;
    for (SpreadConstraint& c : defaults) {
      c.selector = selector;
      c.controller_uid = pod.controller_uid;
    }
  }
  const auto& constraints = pod.spread_constraints.empty() ? defaults : pod.spread_constraints;
  for (const SpreadConstraint& c : constraints) {
    (c.hard ? spread->hard : spread->soft).push_back(count(c, constraints, pod, snapshot));
  }
  state.write(slot_, std::move(spread));
}

void PodTopologySpread::update_with_pod(CycleState& state, const PodInfo& pod, const PodInfo& other,
                                        const NodeInfo& node, int delta) const {
  SpreadState& spread = *state.read<SpreadState>(slot_);
  for (auto* constraints : {&spread.hard, &spread.soft}) {
    for (ConstraintCounts& counts : *constraints) {
      if (counts_pod(counts.constraint, pod, other)) counts.add(node, delta);
    }
  }
  SystemDefaultCounts* system_defaults = spread.system_defaults.get();
  if (system_defaults != nullptr && counts_pod(system_defaults->members, pod, other) &&
      counts_node(system_defaults->members, pod, node))
    system_defaults->add(node, delta);
}

bool PodTopologySpread::should_skip(const CycleState& state, const PodInfo&) const {
  const auto* spread = state.read<SpreadState>(slot_);
  return spread->hard.empty() && spread->soft.empty() && !spread->system_defaults;
}

Status PodTopologySpread::filter(const CycleState& state, const PodInfo&,
                                 const NodeInfo& node) const {
  for (const ConstraintCounts& counts : state.read<SpreadState>(slot_)->hard) {
    if (!counts.pods.covers(node)) {
      return Status::unschedulable_and_unresolvable(
          "node(s) didn't match pod topology spread constraints (missing required label)");
    }
    const std::int64_t here = counts.pods.at(node) + (counts.self_match ? 1 : 0);
    if (here - counts.minimum() > counts.constraint.max_skew) {
      return Status::unschedulable("node(s) didn't match pod topology spread constraints");
    }
  }
  return Status::success();
}

std::string PodTopologySpread::advice(const CycleState& state, const PodInfo&,
                                      const NodeInfo& node) const {
  for (const ConstraintCounts& counts : state.read<SpreadState>(slot_)->hard) {
    const SpreadConstraint& c = counts.constraint;
    const api::String* domain = node.label(c.topology_key);
    if (domain == nullptr) return "the node has no label " + c.topology_key;
    const std::int64_t here = counts.pods.at(node);
    if (here + (counts.self_match ? 1 : 0) - counts.minimum() <= c.max_skew) continue;
    return fmt::format(
        "{}={} has {} matching pods, the minimum across domains is {}, maxSkew is {}",
        c.topology_key, *domain, here, counts.minimum(), c.max_skew);
  }
  return "";
}

// The weights depend on all feasible nodes, so normalize_score() computes the scores.
std::int64_t PodTopologySpread::score(const CycleState& state, const PodInfo&,
                                      const NodeInfo& node) const {
  const auto covers = [&](const ConstraintCounts& counts) { return counts.pods.covers(node); };
  return std::ranges::all_of(state.read<SpreadState>(slot_)->soft, covers) ? 0 : kNotScored;
}

void PodTopologySpread::normalize_score(const CycleState& state, const PodInfo&,
                                        const std::vector<const NodeInfo*>& nodes,
                                        std::vector<std::int64_t>& scores) const {
  const auto* spread = state.read<SpreadState>(slot_);
  if (spread->soft.empty() && !spread->system_defaults) return;  // nothing to score
  std::vector<double> penalties(nodes.size());
  const auto add = [&](const DomainCounts& pods, std::int64_t max_skew) {
    const double weight = weight_of(count_domains(pods.topology(), nodes, scores));
    for (std::size_t i = 0; i < nodes.size(); ++i) {
      if (pods.covers(*nodes[i])) penalties[i] += penalty(pods.at(*nodes[i]), weight, max_skew);
    }
  };
  for (const ConstraintCounts& counts : spread->soft) add(counts.pods, counts.constraint.max_skew);
  if (const SystemDefaultCounts* defaults = spread->system_defaults.get()) {
    add(defaults->zones, kZoneMaxSkew);
    const double weight = weight_of(nodes.size());
    for (std::size_t i = 0; i < nodes.size(); ++i)
      penalties[i] += penalty(defaults->nodes[nodes[i]->position], weight, kHostnameMaxSkew);
  }
  std::int64_t min = INT64_MAX;
  std::int64_t max = 0;
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    if (scores[i] == kNotScored) continue;
    scores[i] = std::lround(penalties[i]);
    min = std::min(min, scores[i]);
    max = std::max(max, scores[i]);
  }
  for (auto& s : scores) {
    if (s == kNotScored) {
      s = 0;
    } else {
      s = max == 0 ? kMaxNodeScore : kMaxNodeScore * (max + min - s) / max;
    }
  }
}

}  // namespace skiff::scheduler::plugins
