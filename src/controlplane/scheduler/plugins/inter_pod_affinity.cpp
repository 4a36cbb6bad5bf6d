// InterPodAffinity: required terms filter, preferred terms score; existing pods' terms count too.
#include "plugins/domain_counts.hpp"
#include "plugins/plugins.hpp"

namespace skiff::scheduler::plugins {
namespace {

using CountsByKey = std::map<std::string, DomainCounts>;

struct AffinityState final : StateData {
  std::vector<DomainCounts> affinity;       // per required affinity term of the pod
  std::vector<DomainCounts> anti_affinity;  // per required anti-affinity term of the pod
  CountsByKey existing_anti_affinity;       // existing pods that forbid a domain
  CountsByKey preferred;                    // summed weights
  bool matches_self = false;                // the pod matches its own affinity terms
  const Snapshot* snapshot = nullptr;

  // No existing pod matches the affinity terms, so this pod may be the first of its group.
  bool first_of_its_group() const {
    return matches_self &&
           std::ranges::all_of(affinity, [](const DomainCounts& d) { return d.total() == 0; });
  }
};

bool matches_all(const std::vector<AffinityTerm>& terms, const PodInfo& pod,
                 const Snapshot& snapshot) {
  return std::all_of(terms.begin(), terms.end(),
                     [&](const auto& term) { return term_matches(term, pod, snapshot); });
}

}  // namespace

void InterPodAffinity::pre_filter(CycleState& cycle, const PodInfo& pod,
                                  const Snapshot& snapshot) const {
  auto state = std::make_unique<AffinityState>();
  for (const auto& term : pod.required_affinity_terms)
    state->affinity.emplace_back(snapshot, term.topology_key);
  for (const auto& term : pod.required_anti_affinity_terms) {
    state->anti_affinity.emplace_back(snapshot, term.topology_key);
  }
  state->matches_self = matches_all(pod.required_affinity_terms, pod, snapshot);
  state->snapshot = &snapshot;
  cycle.write(slot_, std::move(state));
  // In most clusters no pod has affinity terms, and so none needs to be examined.
  if (!pod.has_affinity() && snapshot.pods_with_affinity() == 0) return;
  for (const NodeInfo* node : snapshot.nodes()) {
    if (!pod.has_affinity() && node->pods_with_affinity == 0) continue;
    for (const PodInfoPtr& other : node->pods) update_with_pod(cycle, pod, *other, *node, 1);
  }
}

bool InterPodAffinity::should_skip(const CycleState& cycle, const PodInfo& pod) const {
  const auto* state = cycle.read<AffinityState>(slot_);
  return !pod.has_affinity() && state->existing_anti_affinity.empty() && state->preferred.empty();
}

void InterPodAffinity::update_with_pod(CycleState& cycle, const PodInfo& pod, const PodInfo& other,
                                       const NodeInfo& node, int delta) const {
  AffinityState& state = *cycle.read<AffinityState>(slot_);
  const Snapshot& snapshot = *state.snapshot;
  // Only a pod that matches all required terms counts.
  if (matches_all(pod.required_affinity_terms, other, snapshot)) {
    for (DomainCounts& counts : state.affinity) counts.add(node, delta);
  }
  for (std::size_t i = 0; i < pod.required_anti_affinity_terms.size(); ++i) {
    if (term_matches(pod.required_anti_affinity_terms[i], other, snapshot)) {
      state.anti_affinity[i].add(node, delta);
    }
  }
  const auto weigh = [&](CountsByKey& into, const AffinityTerm& term, const PodInfo& target,
                         std::int64_t weight) {
    if (!term_matches(term, target, snapshot)) return;
    const std::string& key = term.topology_key;
    into.try_emplace(key, snapshot, key).first->second.add(node, delta * weight);
  };
  const auto weigh_preferred_terms = [&](const PodInfo& of, const PodInfo& target) {
    for (const auto& t : of.preferred_affinity_terms) weigh(state.preferred, t, target, t.weight);
    for (const auto& t : of.preferred_anti_affinity_terms)
      weigh(state.preferred, t, target, -t.weight);
  };
  for (const auto& term : other.required_anti_affinity_terms)
    weigh(state.existing_anti_affinity, term, pod, 1);
  if (args_.ignore_preferred_terms_of_existing_pods && pod.preferred_affinity_terms.empty() &&
      pod.preferred_anti_affinity_terms.empty())
    return;
  for (const auto& term : other.required_affinity_terms)
    weigh(state.preferred, term, pod, args_.hard_pod_affinity_weight);
  weigh_preferred_terms(pod, other);
  weigh_preferred_terms(other, pod);
}

Status InterPodAffinity::filter(const CycleState& cycle, const PodInfo&,
                                const NodeInfo& node) const {
  const auto* state = cycle.read<AffinityState>(slot_);
  for (const DomainCounts& counts : state->affinity) {
    if (!counts.covers(node) || (counts.at(node) == 0 && !state->first_of_its_group())) {
      return Status::unschedulable_and_unresolvable("node(s) didn't match pod affinity rules");
    }
  }
  for (const DomainCounts& counts : state->anti_affinity) {
    if (counts.at(node) > 0)
      return Status::unschedulable("node(s) didn't match pod anti-affinity rules");
  }
  for (const auto& [key, counts] : state->existing_anti_affinity) {
    if (counts.at(node) > 0) {
      return Status::unschedulable("node(s) didn't satisfy existing pods anti-affinity rules");
    }
  }
  return Status::success();
}

std::int64_t InterPodAffinity::score(const CycleState& cycle, const PodInfo&,
                                     const NodeInfo& node) const {
  std::int64_t sum = 0;
  for (const auto& [key, weights] : cycle.read<AffinityState>(slot_)->preferred) {
    sum += weights.at(node);
  }
  return sum;
}

void InterPodAffinity::normalize_score(const CycleState&, const PodInfo&,
                                       const std::vector<const NodeInfo*>&,
                                       std::vector<std::int64_t>& scores) const {
  if (scores.empty()) return;
  const auto [min, max] = std::minmax_element(scores.begin(), scores.end());
  const std::int64_t low = *min;
  const std::int64_t range = *max - low;
  for (auto& s : scores) s = range > 0 ? kMaxNodeScore * (s - low) / range : 0;
}

}  // namespace skiff::scheduler::plugins
