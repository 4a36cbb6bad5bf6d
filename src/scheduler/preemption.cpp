#include "preemption.hpp"

namespace skiff::scheduler {
namespace {

constexpr const char* kNoVictims = "No preemption victims found for incoming pod";
constexpr const char* kNotHelpful = "Preemption is not helpful for scheduling";
// In large clusters a good node among some is better than the best after long.
constexpr std::size_t kMinCandidates = 100;
constexpr std::size_t kCandidatePercent = 10;  // of the nodes, in percent

// Priorities count from here when they are summed: two pods always weigh more than one.
constexpr std::int64_t kPriorityBase = 1LL << 31;

bool more_important(const PodInfoPtr& a, const PodInfoPtr& b) {
  if (a->priority != b->priority) return a->priority > b->priority;
  // Times in UTC sort as text. One that has not started yet is the newest.
  if (a->start_time.empty() != b->start_time.empty()) return !a->start_time.empty();
  return std::tie(a->start_time, a->uid) < std::tie(b->start_time, b->uid);
}

}  // namespace

// The preemption victims on one node.
struct Eviction {
  NodeInfo* node = nullptr;
  Status verdict = {};  // a refusal: the pod would not fit without any of them either
  std::vector<PodInfoPtr> victims = {};  // most important first
  // Compared one after another; less is better.
  std::tuple<std::int64_t, std::int64_t, std::int64_t, std::size_t> cost = {};
  // The earliest start of the highest-priority victims. Later starts are preempted first.
  std::string oldest_start = {};

  // `violations`: of disruption budgets.
  void weigh(std::int64_t violations) {
    std::ranges::sort(victims, more_important);
    std::int64_t sum = 0;
    for (const PodInfoPtr& victim : victims) sum += victim->priority + kPriorityBase;
    const std::int64_t top = victims.empty() ? INT64_MIN : victims.front()->priority;
    cost = {violations, top, sum, victims.size()};
    if (!victims.empty()) oldest_start = victims.front()->start_time;
  }
  bool within_budgets() const { return std::get<0>(cost) == 0; }
  bool better_than(const Eviction& other) const {
    return cost != other.cost ? cost < other.cost : oldest_start > other.oldest_start;
  }
};

namespace {

// Sorts out those whose eviction a budget does not allow any more.
std::vector<PodInfoPtr> take_violating(std::vector<PodInfoPtr>& pods, const Budgets& budgets) {
  std::map<const Budget*, std::int64_t> charged;
  std::vector<PodInfoPtr> violating;
  std::erase_if(pods, [&](const PodInfoPtr& pod) {
    bool violated = false;
    for (auto at = budgets.lower_bound({pod->key.ns, ""});
         at != budgets.end() && at->first.ns == pod->key.ns; ++at) {
      const Budget& budget = at->second;
      if (budget.selector.empty() || budget.evicted.contains(pod->key.name) ||
          !budget.selector.matches(pod->labels)) {
        continue;
      }
      violated = ++charged[&budget] > budget.allowed || violated;
    }
    if (violated) violating.push_back(pod);
    return violated;
  });
  return violating;
}

// Finds the fewest and least important pods of a node that have to go.
class DryRun {
 public:
  DryRun(Cycle& cycle, const PodInfo& pod, const Snapshot& snapshot, NodeInfo& node)
      : cycle_(cycle), node_(node) {
    for (const PodInfoPtr& other : node.pods) {
      if (other->priority >= pod.priority) continue;
      (snapshot.is_terminating(*other) ? is_terminating_ : staying_).push_back(other);
    }
  }

  Eviction run(const Budgets& budgets) {
    if (is_terminating_.empty() && staying_.empty()) return {&node_, Status::never(kNoVictims)};
    for (const PodInfoPtr& pod : is_terminating_) cycle_.remove(node_, *pod);
    for (const PodInfoPtr& pod : staying_) cycle_.remove(node_, *pod);
    Eviction out{&node_, cycle_.filter(node_)};
    if (out.verdict.fits) {
      std::sort(staying_.begin(), staying_.end(), more_important);
      // First try to reprieve pods whose eviction would violate a PDB.
      const std::int64_t violations = reprieve(take_violating(staying_, budgets), out.victims);
      reprieve(staying_, out.victims);
      out.weigh(violations);
      for (const PodInfoPtr& pod : out.victims) cycle_.add(node_, pod);
    } else {
      for (const PodInfoPtr& pod : staying_) cycle_.add(node_, pod);
    }
    for (const PodInfoPtr& pod : is_terminating_) cycle_.add(node_, pod);
    return out;
  }

 private:
  // Reprieves each pod that still lets the preemptor fit. The others become victims; returns how
  // many.
  std::int64_t reprieve(const std::vector<PodInfoPtr>& pods, std::vector<PodInfoPtr>& victims) {
    std::int64_t gone = 0;
    for (const PodInfoPtr& pod : pods) {
      cycle_.add(node_, pod);
      if (cycle_.filter(node_).fits) continue;
      cycle_.remove(node_, *pod);
      victims.push_back(pod);
      ++gone;
    }
    return gone;
  }

  Cycle& cycle_;
  NodeInfo& node_;
  std::vector<PodInfoPtr>
      is_terminating_;  // already terminating, so their resources are freed at no cost
  std::vector<PodInfoPtr> staying_;
};

struct Candidates {
  std::vector<std::shared_ptr<const Eviction>> found;
  std::map<std::string, std::size_t> reasons;  // against the other nodes
};

Candidates find_candidates(Cycle& cycle, const std::vector<NodeInfo*>& crowded,
                           const Budgets& budgets, std::uint64_t tie_breaker) {
  const PodInfo& pod = cycle.pod();
  const Snapshot& snapshot = cycle.snapshot();
  Candidates out;
  const std::size_t all = snapshot.nodes().size();
  if (all > crowded.size()) out.reasons[kNotHelpful] = all - crowded.size();
  if (crowded.empty()) return out;
  if (!snapshot.has_below(pod.priority)) {
    out.reasons[kNoVictims] = crowded.size();
    return out;
  }
  const std::size_t enough = std::max(kMinCandidates, crowded.size() * kCandidatePercent / 100);
  bool within_budgets = false;
  for (std::size_t i = 0; i < crowded.size(); ++i) {
    NodeInfo& node = *crowded[(tie_breaker + i) % crowded.size()];
    // PDB allowances depend on pods on other nodes, so cached results cannot be used.
    auto* kept = budgets.empty() ? cycle.eviction(node) : nullptr;
    std::shared_ptr<const Eviction> way = kept != nullptr ? *kept : nullptr;
    if (!way) {
      way = std::make_shared<const Eviction>(DryRun(cycle, pod, snapshot, node).run(budgets));
      if (kept != nullptr) *kept = way;
    }
    if (!way->verdict.fits) {
      for (const std::string& reason : way->verdict.reasons) ++out.reasons[reason];
      continue;
    }
    within_budgets = within_budgets || way->within_budgets();
    out.found.push_back(std::move(way));
    if (out.found.size() >= enough && within_budgets) break;
  }
  return out;
}

Preemption best_of(const Candidates& candidates, const Snapshot& snapshot) {
  if (candidates.found.empty()) {
    return {nullptr, {}, unschedulable_message(snapshot.nodes().size(), candidates.reasons)};
  }
  const Eviction& best = **std::ranges::min_element(
      candidates.found, [](const auto& a, const auto& b) { return a->better_than(*b); });
  return {best.node, best.victims, {}};
}

}  // namespace

Budget Budget::from(const api::Object& budget) {
  Budget out;
  if (auto selector = api::LabelSelector::from(budget["spec"]["selector"])) {
    out.selector = std::move(*selector);
  }
  out.allowed = budget["status"]["disruptionsAllowed"].as_int();
  for (const api::Member& m : budget["status"]["disruptedPods"].members()) {
    out.evicted.insert(m.name);
  }
  return out;
}

Preemption select_victims(Cycle& cycle, const std::vector<NodeInfo*>& crowded,
                          const Budgets& budgets, std::uint64_t tie_breaker) {
  return best_of(find_candidates(cycle, crowded, budgets, tie_breaker), cycle.snapshot());
}

VictimsByNode preemption_candidates(Cycle& cycle, const std::vector<NodeInfo*>& crowded,
                                    const Budgets& budgets, std::uint64_t tie_breaker) {
  VictimsByNode out;
  const Candidates candidates = find_candidates(cycle, crowded, budgets, tie_breaker);
  for (const auto& candidate : candidates.found) {
    std::vector<std::string>& uids = out[candidate->node->name];
    for (const PodInfoPtr& victim : candidate->victims) uids.push_back(victim->uid);
  }
  return out;
}

Preemption select_candidate(const VictimsByNode& ways, const Snapshot& snapshot,
                            const Budgets& budgets) {
  Candidates candidates;
  candidates.reasons["No victims that the extenders agree to"] = snapshot.nodes().size();
  for (const auto& [name, uids] : ways) {
    Eviction way{snapshot.find(name)};
    if (way.node == nullptr || way.node->position == NodeInfo::kNoDomain) continue;
    for (const PodInfoPtr& pod : way.node->pods) {
      if (std::ranges::find(uids, pod->uid) != uids.end()) way.victims.push_back(pod);
    }
    std::ranges::sort(way.victims, more_important);
    std::vector<PodInfoPtr> allowed = way.victims;
    way.weigh(std::ssize(take_violating(allowed, budgets)));
    candidates.found.push_back(std::make_shared<const Eviction>(std::move(way)));
  }
  return best_of(candidates, snapshot);
}

}  // namespace skiff::scheduler
