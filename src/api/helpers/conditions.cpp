// Helpers for status conditions.
#include "skiff/api/helpers/conditions.hpp"

#include "skiff/api/editors/common.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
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

std::string transition_time(const Value& previous, std::string_view status, std::string now) {
  const metav1::Condition before(previous);
  const bool keeps = before.status() == status && !before.last_transition_time().empty();
  return keeps ? before.last_transition_time() : now;
}

bool set_condition(Value& status, Value condition) {
  const metav1::Condition wanted(condition);
  const auto conditions = edit<commonv1::Status>(status).conditions();
  for (const auto item : conditions.items()) {
    const metav1::Condition present = item.view();
    if (present.type() != wanted.type()) continue;
    if (present.status() == wanted.status() && present.reason() == wanted.reason() &&
        present.message() == wanted.message()) {
      return false;
    }
    const std::string time =
        transition_time(item.json(), wanted.status(), wanted.last_transition_time());
    if (!time.empty()) edit<metav1::Condition>(condition).set_last_transition_time(time);
    item.json() = std::move(condition);
    return true;
  }
  conditions.add(wanted);
  return true;
}

bool set_condition(StructEditor status, const ConditionUpdate& condition, WallTime now) {
  Document<metav1::Condition> wanted;
  wanted.edit()
      .set_type(condition.type)
      .set_status(condition.status)
      .set_last_transition_time(format_time(now))
      .set_reason(condition.reason)
      .set_message(condition.message);
  return set_condition(status, std::move(wanted));
}

bool remove_condition(StructEditor status, std::string_view type) {
  const auto matches = [&](auto condition) { return condition.type() == type; };
  return edit<commonv1::Status>(status.json()).conditions().erase_if(matches);
}

}  // namespace skiff::api
