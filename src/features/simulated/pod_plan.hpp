// Computes the next state of a pod on a simulated node. Pure functions.
#pragma once

#include <optional>
#include <string>

#include "skiff/api/object.hpp"
#include "skiff/base/clock.hpp"
#include "skiff/simulated/nodes.hpp"

namespace skiff::simulated {

struct Step {
  Duration after{};  // from now
  bool remove = false;
  api::Value status;  // to be written, unless it is removed
};

// The rule for a pod: the first that selects it, else one with nothing special.
const Rule& rule_for(const std::vector<Rule>& rules, const api::Object& pod);

// Nothing: the pod stays as it is. `address` is what it gets when it starts; a pod that has one
// keeps it.
std::optional<Step> next_step(const api::Object& pod, const Rule& rule, const std::string& address,
                              WallTime now);

}  // namespace skiff::simulated
