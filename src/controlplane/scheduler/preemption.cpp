#include "preemption.hpp"

namespace skiff::scheduler {
namespace {

constexpr const char* kNoVictims = "No preemption victims found for incoming pod";
constexpr const char* kNotHelpful = "Preemption is not helpful for scheduling";
// DefaultPreemptionArgs' defaults: large clusters are sampled.
constexpr std::size_t kMinCandidates = 100;
constexpr std::size_t kCandidatePercent = 10;

// Added to each priority in a sum, so that pods of negative priority do not lower it.
constexpr std::int64_t kPriorityBase = 1LL << 31;

bool more_important(const PodInfoPtr& a, const PodInfoPtr& b) {
  if (a->priority != b->priority) return a->priority > b->priority;
  // Times in UTC sort as text. One that has not started yet is the newest.
  if (a->start_time.empty() != b->start_time.empty()) return !a->start_time.empty();
  return std::tie(a->start_time, a->uid) < std::tie(b->start_time, b->uid);
}

}  // namespace

// The preemption victims on one node.
struct PreemptionCandidate {
  NodeInfo* node = nullptr;
  Status status = {};  // a rejection if the pod does not fit even without all possible victims
  std::vector<PodInfoPtr> victims = {};  // most important first
  // PDB violations, highest priority, sum of priorities and number of victims. Less is better.
  std::tuple<std::int64_t, std::int64_t, std::int64_t, std::size_t> cost = {};

  // Also sorts the victims. `violations` is the number of those whose eviction violates a PDB.
  void compute_cost(std::int64_t violations) {
    std::ranges::sort(victims, more_important);
    std::int64_t sum = 0;
    for (const PodInfoPtr& victim : victims) sum += victim->priority + kPriorityBase;
    const std::int64_t top = victims.empty() ? INT64_MIN : victims.front()->priority;
    cost = {violations, top, sum, victims.size()};
  }
  bool within_budgets() const { return std::get<0>(cost) == 0; }
  bool better_than(const PreemptionCandidate& other) const {
    if (cost != other.cost || victims.empty()) return cost < other.cost;
    return more_important(other.victims.front(), victims.front());  // the later start goes first
  }
};

namespace {

// Removes and returns the pods whose eviction would violate a PDB.
std::vector<PodInfoPtr> extract_violating(std::vector<PodInfoPtr>& pods,
                                          const DisruptionBudgets& budgets) {
  std::map<const DisruptionBudget*, std::int64_t> charged;
  std::vector<PodInfoPtr> violating;
  std::erase_if(pods, [&](const PodInfoPtr& pod) {
    bool violated = false;
    for (auto at = budgets.lower_bound({pod->key.ns, ""});
         at != budgets.end() && at->first.ns == pod->key.ns; ++at) {
      const DisruptionBudget& budget = at->second;
      if (pod->labels.empty() || budget.selector.empty() ||
          budget.disrupted_pods.contains(pod->key.name) || !budget.selector.matches(pod->labels)) {
        continue;
      }
      violated = ++charged[&budget] > budget.allowed || violated;
    }
    if (violated) violating.push_back(pod);
    return violated;
  });
  return violating;
}

// Selects the fewest and least important victims on one node. A terminating pod costs as much as
// any other, because it may never finish.
class DryRun {
 public:
  DryRun(SchedulingCycle& cycle, const PodInfo& pod, NodeInfo& node) : cycle_(cycle), node_(node) {
    for (const PodInfoPtr& other : node.pods) {
      if (other->priority < pod.priority) lower_.push_back(other);
    }
  }

  PreemptionCandidate run(const DisruptionBudgets& budgets) {
    if (lower_.empty()) return {&node_, Status::unschedulable_and_unresolvable(kNoVictims)};
    for (const PodInfoPtr& pod : lower_) cycle_.remove_pod(node_, *pod);
    PreemptionCandidate out{&node_, cycle_.filter(node_)};
    if (out.status.is_success()) {
      std::sort(lower_.begin(), lower_.end(), more_important);
      // First try to reprieve pods whose eviction would violate a PDB.
      const std::int64_t violations = reprieve(extract_violating(lower_, budgets), out.victims);
      reprieve(lower_, out.victims);
      out.compute_cost(violations);
      for (const PodInfoPtr& pod : out.victims) cycle_.add_pod(node_, pod);
    } else {
      for (const PodInfoPtr& pod : lower_) cycle_.add_pod(node_, pod);
    }
    return out;
  }

 private:
  // Reprieves each pod that still lets the preemptor fit. The others become victims; returns how
  // many.
  std::int64_t reprieve(const std::vector<PodInfoPtr>& pods, std::vector<PodInfoPtr>& victims) {
    std::int64_t count = 0;
    for (const PodInfoPtr& pod : pods) {
      cycle_.add_pod(node_, pod);
      if (cycle_.filter(node_).is_success()) continue;
      cycle_.remove_pod(node_, *pod);
      victims.push_back(pod);
      ++count;
    }
    return count;
  }

  SchedulingCycle& cycle_;
  NodeInfo& node_;
  std::vector<PodInfoPtr> lower_;  // the pods of lower priority
};

struct Candidates {
  std::vector<std::shared_ptr<const PreemptionCandidate>> found;
  std::map<std::string, std::size_t> reasons;  // why the other nodes are not candidates
};

Candidates find_candidates(SchedulingCycle& cycle, const std::vector<NodeInfo*>& preemption_nodes,
                           const DisruptionBudgets& budgets, std::uint64_t tie_breaker) {
  const PodInfo& pod = cycle.pod();
  const Snapshot& snapshot = cycle.snapshot();
  Candidates out;
  const std::size_t all = snapshot.nodes().size();
  if (all > preemption_nodes.size()) out.reasons[kNotHelpful] = all - preemption_nodes.size();
  if (preemption_nodes.empty()) return out;
  if (!snapshot.has_pods_below(pod.priority)) {
    out.reasons[kNoVictims] = preemption_nodes.size();
    return out;
  }
  const std::size_t enough =
      std::max(kMinCandidates, preemption_nodes.size() * kCandidatePercent / 100);
  bool within_budgets = false;
  for (std::size_t i = 0; i < preemption_nodes.size(); ++i) {
    NodeInfo& node = *preemption_nodes[(tie_breaker + i) % preemption_nodes.size()];
    // PDB allowances depend on pods on other nodes, so cached results cannot be used.
    auto* cached = budgets.empty() ? cycle.cached_candidate(node) : nullptr;
    std::shared_ptr<const PreemptionCandidate> candidate = cached != nullptr ? *cached : nullptr;
    if (!candidate) {
      candidate =
          std::make_shared<const PreemptionCandidate>(DryRun(cycle, pod, node).run(budgets));
      if (cached != nullptr) *cached = candidate;
    }
    if (!candidate->status.is_success()) {
      for (const std::string& reason : candidate->status.reasons) ++out.reasons[reason];
      continue;
    }
    within_budgets = within_budgets || candidate->within_budgets();
    out.found.push_back(std::move(candidate));
    if (out.found.size() >= enough && within_budgets) break;
  }
  return out;
}

Preemption pick_one_node(const Candidates& candidates, const Snapshot& snapshot) {
  if (candidates.found.empty()) {
    return {nullptr, {}, unschedulable_message(snapshot.nodes().size(), candidates.reasons)};
  }
  const PreemptionCandidate& best = **std::ranges::min_element(
      candidates.found, [](const auto& a, const auto& b) { return a->better_than(*b); });
  return {best.node, best.victims, {}};
}

}  // namespace

DisruptionBudget DisruptionBudget::from(api::policyv1::PodDisruptionBudget budget) {
  DisruptionBudget out;
  if (auto selector = api::LabelSelector::from(budget.spec().selector().json())) {
    out.selector = std::move(*selector);
  }
  out.allowed = budget.status().disruptions_allowed();
  for (const auto [pod, time] : budget.status().disrupted_pods()) out.disrupted_pods.emplace(pod);
  return out;
}

Preemption select_victims(SchedulingCycle& cycle, const std::vector<NodeInfo*>& preemption_nodes,
                          const DisruptionBudgets& budgets, std::uint64_t tie_breaker) {
  return pick_one_node(find_candidates(cycle, preemption_nodes, budgets, tie_breaker),
                       cycle.snapshot());
}

VictimsByNode preemption_candidates(SchedulingCycle& cycle,
                                    const std::vector<NodeInfo*>& preemption_nodes,
                                    const DisruptionBudgets& budgets, std::uint64_t tie_breaker) {
  VictimsByNode out;
  const Candidates candidates = find_candidates(cycle, preemption_nodes, budgets, tie_breaker);
  for (const auto& candidate : candidates.found) {
    std::vector<std::string>& uids = out[candidate->node->name];
    for (const PodInfoPtr& victim : candidate->victims) uids.push_back(victim->uid);
  }
  return out;
}

Preemption select_candidate(const VictimsByNode& victims, const Snapshot& snapshot,
                            const DisruptionBudgets& budgets) {
  Candidates candidates;
  candidates.reasons["No victims that the extenders agree to"] = snapshot.nodes().size();
  for (const auto& [name, uids] : victims) {
    PreemptionCandidate candidate{snapshot.find(name)};
    if (candidate.node == nullptr || !candidate.node->exists()) continue;
    for (const PodInfoPtr& pod : candidate.node->pods) {
      if (std::ranges::find(uids, pod->uid) != uids.end()) candidate.victims.push_back(pod);
    }
    std::ranges::sort(candidate.victims, more_important);
    std::vector<PodInfoPtr> allowed = candidate.victims;
    candidate.compute_cost(std::ssize(extract_violating(allowed, budgets)));
    candidates.found.push_back(std::make_shared<const PreemptionCandidate>(std::move(candidate)));
  }
  return pick_one_node(candidates, snapshot);
}

}  // namespace skiff::scheduler
