// Chooses the pods that a node stops in order to admit a critical pod. Pure functions.
#pragma once

#include <vector>

#include "spec/resources.hpp"

namespace skiff::kubelet {

// Positive amounts by resource, as in ResourceAmounts::of().
using Shortfall = std::map<std::string, std::int64_t>;

// What is still missing once `pods` have ended.
Shortfall shortfall_without(Shortfall missing, const std::vector<PodPtr>& pods);

// A QoS class loses pods only for what the lower classes cannot free, and as few and as small ones
// as possible. Fails if all the `running` pods that `pod` may preempt would not suffice.
Result<std::vector<PodPtr>> choose_pods_to_preempt(corev1::Pod pod,
                                                   const std::vector<PodPtr>& running,
                                                   Shortfall missing);

}  // namespace skiff::kubelet
