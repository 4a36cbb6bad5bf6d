// InterPodAffinity: required terms filter, preferred terms score; existing pods' terms count too.
#include "plugins/domain_counts.hpp"
#include "plugins/plugins.hpp"

namespace skiff::scheduler::plugins {
namespace {

using CountsByKey = std::map<std::string, DomainCounts>;

struct AffinityState final : PluginState {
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

bool matches_all(const std::vector<PodAffinityTerm>& terms, const PodInfo& pod,
                 const Snapshot& snapshot) {
  return std::all_of(terms.begin(), terms.end(),
                     [&](const auto& term) { return term_matches(term, pod, snapshot); });
}

}  // namespace

Result<PluginPtr> InterPodAffinity::make(const api::Value& args) {
  auto out = std::make_unique<InterPodAffinity>();
  out->required_weight_ = args["hardPodAffinityWeight"].as_int(1);
  out->only_own_terms_ = args["ignorePreferredTermsOfExistingPods"].as_bool();
  if (out->required_weight_ < 0 || out->required_weight_ > kMaxNodeScore) {
    return Error{Code::bad_request, "hardPodAffinityWeight: not in valid range [0, 100]"};
  }
  return PluginPtr(std::move(out));
}

void InterPodAffinity::prepare(CycleState& cycle, const PodInfo& pod,
                               const Snapshot& snapshot) const {
  auto state = std::make_unique<AffinityState>();
  for (const auto& term : pod.affinity) state->affinity.emplace_back(snapshot, term.topology_key);
  for (const auto& term : pod.anti_affinity) {
    state->anti_affinity.emplace_back(snapshot, term.topology_key);
  }
  state->matches_self = matches_all(pod.affinity, pod, snapshot);
  state->snapshot = &snapshot;
  cycle.set(slot_, std::move(state));
  // Most clusters have no affinity at all: then no pod needs to be looked at.
  if (!pod.has_affinity() && snapshot.affinity_pods() == 0) return;
  for (const NodeInfo* node : snapshot.nodes()) {
    if (!pod.has_affinity() && node->affinity_pods == 0) continue;
    for (const PodInfoPtr& other : node->pods) moved(cycle, pod, *other, *node, 1);
  }
}

bool InterPodAffinity::skips(const CycleState& cycle, const PodInfo& pod) const {
  const auto* state = cycle.get<AffinityState>(slot_);
  return !pod.has_affinity() && state->existing_anti_affinity.empty() && state->preferred.empty();
}

void InterPodAffinity::moved(CycleState& cycle, const PodInfo& pod, const PodInfo& other,
                             const NodeInfo& node, int change) const {
  AffinityState& state = *cycle.edit<AffinityState>(slot_);
  const Snapshot& snapshot = *state.snapshot;
  // Only a pod that every required term means makes its domains fit.
  if (matches_all(pod.affinity, other, snapshot)) {
    for (DomainCounts& counts : state.affinity) counts.add(node, change);
  }
  for (std::size_t i = 0; i < pod.anti_affinity.size(); ++i) {
    if (term_matches(pod.anti_affinity[i], other, snapshot)) {
      state.anti_affinity[i].add(node, change);
    }
  }
  const auto weigh = [&](CountsByKey& into, const PodAffinityTerm& term, const PodInfo& meant,
                         std::int64_t weight) {
    if (!term_matches(term, meant, snapshot)) return;
    const std::string& key = term.topology_key;
    into.try_emplace(key, snapshot, key).first->second.add(node, change * weight);
  };
  const auto preferences = [&](const PodInfo& of, const PodInfo& meant) {
    for (const auto& t : of.preferred_affinity) weigh(state.preferred, t, meant, t.weight);
    for (const auto& t : of.preferred_anti_affinity) weigh(state.preferred, t, meant, -t.weight);
  };
  for (const auto& term : other.anti_affinity) weigh(state.existing_anti_affinity, term, pod, 1);
  for (const auto& term : other.affinity) weigh(state.preferred, term, pod, required_weight_);
  preferences(pod, other);
  if (!only_own_terms_ || pod.has_affinity()) preferences(other, pod);
}

Status InterPodAffinity::filter(const CycleState& cycle, const PodInfo&,
                                const NodeInfo& node) const {
  const auto* state = cycle.get<AffinityState>(slot_);
  for (const DomainCounts& near : state->affinity) {
    if (!near.covers(node) || (near.at(node) == 0 && !state->first_of_its_group())) {
      return Status::never("node(s) didn't match pod affinity rules");
    }
  }
  for (const DomainCounts& shunned : state->anti_affinity) {
    if (shunned.at(node) > 0) return Status::no("node(s) didn't match pod anti-affinity rules");
  }
  for (const auto& [key, repelling] : state->existing_anti_affinity) {
    if (repelling.at(node) > 0) {
      return Status::no("node(s) didn't satisfy existing pods anti-affinity rules");
    }
  }
  return Status::yes();
}

std::int64_t InterPodAffinity::score(const CycleState& cycle, const PodInfo&,
                                     const NodeInfo& node) const {
  std::int64_t sum = 0;
  for (const auto& [key, weights] : cycle.get<AffinityState>(slot_)->preferred) {
    sum += weights.at(node);
  }
  return sum;
}

void InterPodAffinity::normalize(const CycleState&, const PodInfo&,
                                 const std::vector<const NodeInfo*>&,
                                 std::vector<std::int64_t>& scores) const {
  if (scores.empty()) return;
  const auto [min, max] = std::minmax_element(scores.begin(), scores.end());
  const std::int64_t low = *min;
  const std::int64_t range = *max - low;
  for (auto& s : scores) s = range > 0 ? kMaxNodeScore * (s - low) / range : 0;
}

}  // namespace skiff::scheduler::plugins
