// Accessors for API objects, shared by several controllers. Pure functions.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/object.hpp"
#include "skiff/base/clock.hpp"
#include "skiff/base/seconds.hpp"
#include "skiff/controllers/helpers.hpp"

namespace skiff::controllers {

using api::ObjectPtr;
using api::set_condition;
using api::Value;

bool erase_condition(Value& status, std::string_view type);
Value make_condition(std::string_view type, std::string_view status, std::string_view reason,
                     std::string_view message, WallTime now);

// A count in a status; zero is left out, as the API's own encoding does where it may.
void set_count(Value& status, std::string_view field, std::int64_t value);

std::optional<WallTime> time_of(const Value& text);
WallTime created_at(const api::Object& object);

bool pod_active(const Value& pod);       // neither finished nor being deleted
bool pod_terminating(const Value& pod);  // being deleted, not finished
std::optional<WallTime> pod_ready_since(const Value& pod);
// Ready for at least `min_ready`. When not yet, but ready: how long it still takes, in `wait`.
bool pod_available(const Value& pod, Duration min_ready, WallTime now,
                   std::optional<Duration>* wait = nullptr);

bool controlled_by(const Value& object, std::string_view uid);

// An IntOrString of which percentages are of `total`; null gives `fallback`. Text that is neither a
// number nor a percentage counts as 0, as upstream's resolving does after validation.
std::int64_t int_or_percent(const Value& value, std::int64_t total, bool round_up,
                            std::int64_t fallback);

// A stable hash of a pod template, in the alphabet of generated names: FNV-1a over its canonical
// JSON, and over `collisions` where a name was already taken.
std::string template_hash(const Value& pod_template, std::optional<std::int64_t> collisions);

// The same for views.
std::optional<WallTime> time_of(const std::string& text);
inline WallTime created_at(api::ObjectView object) {
  return time_of(api::object_meta(object.json()).creation_timestamp()).value_or(WallTime{});
}
inline bool pod_active(api::corev1::Pod pod) { return pod_active(pod.json()); }
inline bool pod_terminating(api::corev1::Pod pod) { return pod_terminating(pod.json()); }
api::Document<api::metav1::OwnerReference> controller_reference(api::ObjectView owner);
inline bool controlled_by(api::ObjectView object, std::string_view uid) {
  return controlled_by(object.json(), uid);
}

// Returns true if the error means that the namespace is terminating, so retrying is pointless.
bool namespace_terminating(const Error& error);

}  // namespace skiff::controllers
