// Helpers for status conditions.
#include "skiff/api/helpers/conditions.hpp"

#include "skiff/api/views/common.hpp"

namespace skiff::api {

const Value& find_condition(const Value& status, std::string_view type) {
  static const Value none;
  for (const auto condition : commonv1::Status(status).conditions()) {
    if (condition.type() == type) return condition.json();
  }
  return none;
}

bool has_true_condition(const Value& status, std::string_view type) {
  for (const auto condition : commonv1::Status(status).conditions()) {
    if (condition.type() == type && condition.status() == "True") return true;
  }
  return false;
}

bool is_condition_true(const Value& object, std::string_view type) {
  const Value& status = commonv1::Object(object).status().json();
  return metav1::Condition(find_condition(status, type)).status() == "True";
}

bool is_ready(const Value& object) { return is_condition_true(object, "Ready"); }

}  // namespace skiff::api
