// Writes status.conditions of an object of any kind (API conventions, "Typical status properties").
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/value.hpp"

namespace skiff::api {

// Returns the lastTransitionTime of a condition that now has `status`: that of `previous`, which
// may be null, if it has one and the same status, and otherwise `now`.
std::string transition_time(const Value& previous, std::string_view status, std::string now);

// Adds `condition` to an object's status, or replaces the one of its type if its status, reason or
// message differs. Returns true if anything changed. lastTransitionTime changes only with the
// status.
bool set_condition(Value& status, Value condition);

}  // namespace skiff::api
