// Preemption: selects lower-priority victims so that a pod fits ("Pod Priority and Preemption" in
// the Kubernetes documentation).
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "cycle.hpp"
#include "skiff/api/views/policy.hpp"

namespace skiff::scheduler {

// The disruptions that a PodDisruptionBudget still allows.
struct DisruptionBudget {
  api::LabelSelector selector;
  std::int64_t allowed = 0;
  std::set<std::string> disrupted_pods;  // names of the pods that `allowed` already accounts for

  static DisruptionBudget from(api::policyv1::PodDisruptionBudget budget);
};
using DisruptionBudgets = std::map<api::NamespacedName, DisruptionBudget>;

struct Preemption {
  NodeInfo* node = nullptr;  // null if preemption would not help
  // The victims, highest priority first. Some may be terminating already.
  std::vector<PodInfoPtr> victims;
  std::string message;  // why there is no node
};

// Finds the best node for preemption: fewest PDB violations, then lowest victim priority, then
// fewest victims. Leaves the snapshot unchanged.
Preemption select_victims(SchedulingCycle& cycle, const std::vector<NodeInfo*>& preemption_nodes,
                          const DisruptionBudgets& budgets, std::uint64_t tie_breaker);

// The two phases of select_victims(), for calling extenders in between. Nodes and pods deleted
// meanwhile are skipped.
VictimsByNode preemption_candidates(SchedulingCycle& cycle,
                                    const std::vector<NodeInfo*>& preemption_nodes,
                                    const DisruptionBudgets& budgets, std::uint64_t tie_breaker);
Preemption select_candidate(const VictimsByNode& candidates, const Snapshot& snapshot,
                            const DisruptionBudgets& budgets);

}  // namespace skiff::scheduler
