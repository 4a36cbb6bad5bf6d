// Preemption: selects lower-priority victims so that a pod fits ("Pod Priority and Preemption" in
// the Kubernetes documentation).
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "cycle.hpp"

namespace skiff::scheduler {

// The disruptions that a PodDisruptionBudget still allows.
struct Budget {
  api::LabelSelector selector;
  std::int64_t allowed = 0;
  std::set<std::string> evicted;  // pods it has been charged for

  static Budget from(const api::Object& budget);
};
using Budgets = std::map<api::NamespacedName, Budget>;

struct Preemption {
  NodeInfo* node = nullptr;  // null if preemption would not help
  // The victims, highest priority first. Empty if already terminating pods free enough.
  std::vector<PodInfoPtr> victims;
  std::string message;  // why there is no node
};

// Finds the best node for preemption: fewest PDB violations, then lowest victim priority, then
// fewest victims. `crowded` lists the nodes where removing pods might help. Leaves the snapshot
// unchanged.
Preemption select_victims(Cycle& cycle, const std::vector<NodeInfo*>& crowded,
                          const Budgets& budgets, std::uint64_t tie_breaker);

// The two phases of make_room(), for calling extenders in between. Nodes and pods deleted meanwhile
// are skipped.
VictimsByNode preemption_candidates(Cycle& cycle, const std::vector<NodeInfo*>& crowded,
                                    const Budgets& budgets, std::uint64_t tie_breaker);
Preemption select_candidate(const VictimsByNode& ways, const Snapshot& snapshot,
                            const Budgets& budgets);

}  // namespace skiff::scheduler
