// PodTopologySpread: KEP-895, KEP-3022 (minDomains), KEP-3094 (inclusion policies), KEP-1258
// (defaults).
#include <cmath>

#include "plugins/domain_counts.hpp"
#include "plugins/plugins.hpp"

namespace skiff::scheduler::plugins {
namespace {

constexpr const char* kZone = "topology.kubernetes.io/zone";
// maxSkew of the default constraints.
constexpr std::int64_t kSkewOfNodes = 3;
constexpr std::int64_t kSkewOfZones = 5;

// Matching pods per domain (value of the topology key) for one constraint.
struct Counted {
  Counted(SpreadConstraint c, const Snapshot& snapshot)
      : constraint(std::move(c)),
        pods(snapshot, constraint.topology_key),
        eligible(snapshot.nodes().size()) {}

  // With fewer than minDomains domains, the missing ones count as empty.
  std::int64_t minimum() const {
    return levels.empty() || domains < constraint.min_domains ? 0 : levels.begin()->first;
  }
  void add(const NodeInfo& node, std::int64_t amount) {
    if (amount == 0 || !eligible[node.position]) return;
    const auto level = levels.find(pods.at(node));
    if (--level->second == 0) levels.erase(level);
    pods.add(node, amount);
    ++levels[pods.at(node)];
  }

  SpreadConstraint constraint;
  DomainCounts pods;
  std::vector<bool> eligible;                   // nodes whose pods count, by position
  std::int64_t domains = 0;                     // with such a node
  std::map<std::int64_t, std::int64_t> levels;  // a number of pods -> domains that have it
  double weight = 0;
  bool self_match = false;
};

// Pods without constraints of their own, spread with the others of their kind by the system's
// defaults.
struct Family {
  Family(SpreadConstraint c, const Snapshot& snapshot)
      : members(std::move(c)), nodes(snapshot.nodes().size()), zones(snapshot, kZone) {}
  void add(const NodeInfo& node, std::int64_t amount) {
    nodes[node.position] += amount;
    zones.add(node, amount);
  }

  SpreadConstraint members;
  std::vector<std::int64_t> nodes;  // by position
  DomainCounts zones;
  double node_weight = 0;
  double zone_weight = 0;
};

struct SpreadState final : PluginState {
  std::vector<Counted> hard;
  std::vector<Counted> soft;
  std::unique_ptr<Family> family;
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
  return c.selector.matches(other.labels);
}

std::int64_t matching_pods(const SpreadConstraint& c, const PodInfo& pod, const NodeInfo& node) {
  return std::count_if(node.pods.begin(), node.pods.end(),
                       [&](const PodInfoPtr& other) { return counts_pod(c, pod, *other); });
}

// Nodes that lack the label of any constraint of that strength are no domain of the others either.
bool has_all_keys(const std::vector<SpreadConstraint>& constraints, bool hard,
                  const NodeInfo& node) {
  return std::all_of(constraints.begin(), constraints.end(), [&](const SpreadConstraint& c) {
    return c.hard != hard || node.label(c.topology_key) != nullptr;
  });
}

Counted count(const SpreadConstraint& c, const std::vector<SpreadConstraint>& all,
              const PodInfo& pod, const Snapshot& snapshot) {
  Counted out(c, snapshot);
  out.self_match = !c.controller_uid.empty() || c.selector.matches(pod.labels);
  std::vector<bool> seen(out.pods.topology().size());
  for (const NodeInfo* node : snapshot.nodes()) {
    if (!has_all_keys(all, c.hard, *node) || !counts_node(c, pod, *node)) continue;
    out.eligible[node->position] = true;
    if (const std::uint32_t domain = out.pods.topology().domain_of(*node); !seen[domain]) {
      seen[domain] = true;
      ++out.domains;
      ++out.levels[0];
    }
    out.add(*node, matching_pods(c, pod, *node));
  }
  out.weight = weight_of(static_cast<std::size_t>(out.domains));
  return out;
}

// Returns null for pods that have no owner or are pinned to one node.
std::unique_ptr<Family> family_of(const PodInfo& pod, const Snapshot& snapshot) {
  if (pod.pinned_nodes.size() == 1) return nullptr;
  const bool owned = !pod.controller_uid.empty();
  SpreadConstraint members;
  members.controller_uid = pod.controller_uid;
  if (!owned) members.selector = snapshot.services_of(pod);
  if (!owned && members.selector.empty()) return nullptr;
  auto out = std::make_unique<Family>(members, snapshot);
  if (owned) {
    for (const auto& [node, pods] : snapshot.siblings(pod.controller_uid)) {
      if (node->position != NodeInfo::kNoDomain) out->add(*node, pods);
    }
  } else {
    for (const NodeInfo* node : snapshot.nodes()) {
      out->add(*node, matching_pods(members, pod, *node));
    }
  }
  out->node_weight = weight_of(snapshot.nodes().size());
  out->zone_weight = weight_of(snapshot.zones());
  return out;
}

double penalty(std::int64_t pods, double weight, std::int64_t max_skew) {
  return static_cast<double>(pods) * weight + static_cast<double>(max_skew - 1);
}

}  // namespace

Result<PluginPtr> PodTopologySpread::make(const api::Value& args) {
  auto out = std::make_unique<PodTopologySpread>();
  const api::Value& given = args["defaultConstraints"];
  out->system_defaulted_ = args["defaultingType"].as_string_or("System") == "System";
  if (out->system_defaulted_ && !given.empty()) {
    return Error{Code::bad_request, "defaultConstraints need defaultingType: List"};
  }
  for (const api::Value& constraint : given.items()) {
    if (!constraint["labelSelector"].is_null()) {
      return Error{Code::bad_request,
                   "defaultConstraints: constraint must not define a selector, as they deduced for "
                   "each pod"};
    }
    out->defaults_.push_back(SpreadConstraint::parse(constraint));
  }
  return PluginPtr(std::move(out));
}

void PodTopologySpread::prepare(CycleState& state, const PodInfo& pod,
                                const Snapshot& snapshot) const {
  auto spread = std::make_unique<SpreadState>();
  std::vector<SpreadConstraint> defaults;
  if (pod.spread.empty() && system_defaulted_) {
    spread->family = family_of(pod, snapshot);
  } else if (pod.spread.empty() && !defaults_.empty()) {
    const api::LabelSelector selector = snapshot.services_of(pod);
    if (!pod.controller_uid.empty() || !selector.empty()) defaults = defaults_;
    for (SpreadConstraint& c : defaults) {
      c.selector = selector;
      c.controller_uid = pod.controller_uid;
    }
  }
  const auto& constraints = pod.spread.empty() ? defaults : pod.spread;
  for (const SpreadConstraint& c : constraints) {
    (c.hard ? spread->hard : spread->soft).push_back(count(c, constraints, pod, snapshot));
  }
  state.set(slot_, std::move(spread));
}

void PodTopologySpread::moved(CycleState& state, const PodInfo& pod, const PodInfo& other,
                              const NodeInfo& node, int change) const {
  SpreadState& spread = *state.edit<SpreadState>(slot_);
  for (auto* constraints : {&spread.hard, &spread.soft}) {
    for (Counted& counted : *constraints) {
      if (counts_pod(counted.constraint, pod, other)) counted.add(node, change);
    }
  }
  Family* family = spread.family.get();
  if (family != nullptr && counts_pod(family->members, pod, other)) family->add(node, change);
}

bool PodTopologySpread::skips(const CycleState& state, const PodInfo&) const {
  const auto* spread = state.get<SpreadState>(slot_);
  return spread->hard.empty() && spread->soft.empty() && !spread->family;
}

Status PodTopologySpread::filter(const CycleState& state, const PodInfo&,
                                 const NodeInfo& node) const {
  for (const Counted& counted : state.get<SpreadState>(slot_)->hard) {
    if (!counted.pods.covers(node)) {
      return Status::never(
          "node(s) didn't match pod topology spread constraints (missing required label)");
    }
    const std::int64_t here = counted.pods.at(node) + (counted.self_match ? 1 : 0);
    if (here - counted.minimum() > counted.constraint.max_skew) {
      return Status::no("node(s) didn't match pod topology spread constraints");
    }
  }
  return Status::yes();
}

std::string PodTopologySpread::advice(const CycleState& state, const PodInfo&,
                                      const NodeInfo& node) const {
  for (const Counted& counted : state.get<SpreadState>(slot_)->hard) {
    const SpreadConstraint& c = counted.constraint;
    const std::string* domain = node.label(c.topology_key);
    if (domain == nullptr) return "the node has no label " + c.topology_key;
    const std::int64_t here = counted.pods.at(node);
    if (here + (counted.self_match ? 1 : 0) - counted.minimum() <= c.max_skew) continue;
    return c.topology_key + "=" + *domain + " has " + std::to_string(here) +
           " matching pods, the minimum across domains is " + std::to_string(counted.minimum()) +
           ", maxSkew is " + std::to_string(c.max_skew);
  }
  return "";
}

// Lower is better here; normalize() turns it round.
std::int64_t PodTopologySpread::score(const CycleState& state, const PodInfo&,
                                      const NodeInfo& node) const {
  const auto* spread = state.get<SpreadState>(slot_);
  double sum = 0;
  for (const Counted& counted : spread->soft) {
    if (!counted.pods.covers(node)) return INT64_MAX;
    sum += penalty(counted.pods.at(node), counted.weight, counted.constraint.max_skew);
  }
  if (spread->family) {
    const Family& family = *spread->family;
    sum += penalty(family.nodes[node.position], family.node_weight, kSkewOfNodes);
    if (family.zones.covers(node)) {
      sum += penalty(family.zones.at(node), family.zone_weight, kSkewOfZones);
    }
  }
  constexpr double kFine = 100;  // scale factor to preserve precision
  return static_cast<std::int64_t>(sum * kFine);
}

void PodTopologySpread::normalize(const CycleState& state, const PodInfo&,
                                  const std::vector<const NodeInfo*>&,
                                  std::vector<std::int64_t>& scores) const {
  const auto* spread = state.get<SpreadState>(slot_);
  if (spread->soft.empty() && !spread->family) return;  // nothing to score
  std::int64_t min = INT64_MAX;
  std::int64_t max = 0;
  for (const std::int64_t s : scores) {
    if (s == INT64_MAX) continue;  // the node lacks a topology label
    min = std::min(min, s);
    max = std::max(max, s);
  }
  for (auto& s : scores) {
    if (s == INT64_MAX) {
      s = 0;
    } else {
      s = max == 0 ? kMaxNodeScore : kMaxNodeScore * (max + min - s) / max;
    }
  }
}

}  // namespace skiff::scheduler::plugins
