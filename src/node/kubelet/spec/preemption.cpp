#include "spec/preemption.hpp"

#include <fmt/format.h>

#include <tuple>

namespace skiff::kubelet {
namespace {

bool may_preempt(corev1::Pod critical, corev1::Pod other) {
  return !is_critical_pod(other) ||
         (critical.spec().has_priority() && other.spec().has_priority() &&
          critical.spec().priority() > other.spec().priority());
}

// Lower is better: the squared shares of `missing` that would remain, then the pod's size.
auto preemption_rank(const Shortfall& missing, const PodPtr& pod) {
  double distance = 0;
  for (const auto& [name, left] : shortfall_without(missing, {pod})) {
    const double share = static_cast<double>(left) / static_cast<double>(missing.at(name));
    distance += share * share;
  }
  const ResourceAmounts requests = requests_of(*pod);
  return std::tuple(distance, requests.memory_bytes, requests.cpu_milli);
}

}  // namespace

Shortfall shortfall_without(Shortfall missing, const std::vector<PodPtr>& pods) {
  for (const PodPtr& pod : pods) {
    const ResourceAmounts requests = requests_of(*pod);
    for (auto& [name, amount] : missing) amount -= requests.of(name);
    std::erase_if(missing, [](const auto& entry) { return entry.second <= 0; });
  }
  return missing;
}

Result<std::vector<PodPtr>> choose_pods_to_preempt(corev1::Pod pod,
                                                   const std::vector<PodPtr>& running,
                                                   Shortfall missing) {
  std::vector<PodPtr> lower = running, chosen;
  std::erase_if(lower, [&](const PodPtr& other) { return !may_preempt(pod, *other); });
  std::string unmet;
  for (const auto& [name, amount] : shortfall_without(missing, lower)) {
    unmet += fmt::format("(res: {}, q: {}), ", name, amount);
  }
  if (!unmet.empty())
    return unavailable("no set of running pods found to reclaim resources: [" + unmet + "]");
  for (const std::string_view qos : {"guaranteed", "burstable", "besteffort"}) {
    std::vector<PodPtr> of_class;
    for (const PodPtr& other : std::exchange(lower, {})) {
      (qos_class_of(*other) == qos ? of_class : lower).push_back(other);
    }
    Shortfall share = shortfall_without(shortfall_without(missing, chosen), lower);
    while (!share.empty() && !of_class.empty()) {
      const auto best = std::ranges::min_element(
          of_class, {}, [&](const PodPtr& other) { return preemption_rank(share, other); });
      share = shortfall_without(share, {*best});
      chosen.push_back(*best);
      of_class.erase(best);
    }
  }
  return chosen;
}

}  // namespace skiff::kubelet
