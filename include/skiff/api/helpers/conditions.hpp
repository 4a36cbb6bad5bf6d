// Reads status.conditions of an object of any kind (API conventions, "Typical status properties").
// The functions are pure, and what they return points into their argument.
#pragma once

#include <string_view>

#include "skiff/api/view.hpp"

namespace skiff::api {

// The condition of this type in an object's status, or null.
const Value& find_condition(const Value& status, std::string_view type);
// Whether any condition of this type is True. Some kinds, such as Job, allow duplicate types.
bool has_true_condition(const Value& status, std::string_view type);
// Checks the first condition of this type. False if it is False, Unknown or absent.
bool is_condition_true(const Value& object, std::string_view type);
// The Ready condition of a Pod or Node.
bool is_ready(const Value& object);

// The same for views. find_condition() returns the kind's own condition type, such as
// corev1::PodCondition; check is_set().
template <std::derived_from<View> Status>
auto find_condition(Status status, std::string_view type) {
  return status.conditions().find_if([&](auto condition) { return condition.type() == type; });
}
inline bool has_true_condition(View status, std::string_view type) {
  return has_true_condition(status.json(), type);
}
inline bool is_condition_true(ObjectView object, std::string_view type) {
  return is_condition_true(object.json(), type);
}
inline bool is_ready(ObjectView object) { return is_ready(object.json()); }

}  // namespace skiff::api
