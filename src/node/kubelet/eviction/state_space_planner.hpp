// Chooses the pods to evict when a pod has been refused space in the state directory
// (state_space.hpp), by the rule of `Shares`. It does no I/O.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/pod.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::kubelet {

// A pod, and its bytes as in runtime::StateAccount.
struct StateHolder {
  PodPtr pod;
  std::uint64_t held = 0, refused = 0, promised = 0;
  bool active = true;  // otherwise what it holds is about to be freed
};

class StateSpacePlanner {
 public:
  // Indexes of holders.
  struct Plan {
    std::size_t waiting = 0;
    std::vector<std::size_t> evicted;  // not empty
  };
  // Makes room for one pod, of the namespace that would hold the least. Other namespaces give way
  // only for what they hold beyond that, with their largest pods; critical and small pods stay.
  // `available` is from runtime::available_state_space(). The caller must carry out the result.
  std::optional<Plan> plan(const std::vector<StateHolder>& holders, std::int64_t available,
                           TimePoint now);

 private:
  std::uint64_t expected_growth(const StateHolder& holder) const;

  // A pod asks for its volumes and its containers one after another. So the replacement of an
  // evicted pod looks smaller than it is, and two workloads could keep evicting each other.
  struct Loss {
    std::uint64_t bytes = 0;
    TimePoint last_seen;  // when its workload had a pod here
  };
  std::map<std::string, Loss> losses_;  // by workload
};

}  // namespace skiff::kubelet
