// Writes status.conditions of an object of any kind (API conventions, "Typical status properties").
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/editor.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::api {

// Returns the lastTransitionTime of a condition that now has `status`: that of `previous`, which
// may be null, if it has one and the same status, and otherwise `now`.
std::string transition_time(const Value& previous, std::string_view status, std::string now);

// Adds `condition` to an object's status, or replaces the one of its type if its status, reason or
// message differs. Returns true if anything changed. lastTransitionTime changes only with the
// status.
bool set_condition(Value& status, Value condition);

// The fields that the conditions of all kinds have.
struct ConditionUpdate {
  std::string_view type;
  std::string_view status;  // "True", "False" or "Unknown"
  std::string_view reason;
  std::string_view message;
};

// The same for the editor of a status. `now` is the time of a transition.
bool set_condition(StructEditor status, const ConditionUpdate& condition, WallTime now);
// The same for a condition with further fields, such as an appsv1::DeploymentCondition.
template <class Condition>
bool set_condition(StructEditor status, Document<Condition> condition) {
  return set_condition(status.json(), std::move(condition).release());
}

// Removes the conditions of this type, and returns whether there were any.
bool remove_condition(StructEditor status, std::string_view type);

}  // namespace skiff::api
