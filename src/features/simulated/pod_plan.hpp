// Computes the next state of a pod on a simulated node. Pure functions.
#pragma once

#include <optional>
#include <string>

#include "skiff/api/editors/core.hpp"
#include "skiff/features/simulated/nodes.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::simulated {

struct Step {
  Duration after{};  // from now
  bool remove = false;
  api::Document<api::corev1::PodStatus> status;  // a merge patch, unless `remove`
};

// Returns the first rule that selects the pod, or the default rule.
const Rule& rule_for(const std::vector<Rule>& rules, api::corev1::Pod pod);

// Returns nullopt if the pod stays as it is. `address` is used only when the pod first starts.
std::optional<Step> next_step(api::corev1::Pod pod, const Rule& rule, const std::string& address,
                              WallTime now);

}  // namespace skiff::simulated
