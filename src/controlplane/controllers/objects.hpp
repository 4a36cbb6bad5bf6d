// Short names and accessors for API objects, shared by several controllers. Pure functions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/controller/helpers.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/object.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/seconds.hpp"

namespace skiff::controllers {

namespace corev1 = api::corev1;
namespace metav1 = api::metav1;

using api::Document;
using api::Editor;
using api::ListView;
using api::ObjectPtr;
using api::omit_empty;
using api::Ptr;
using api::set_condition;
using api::Value;

// An owned list that can be assigned to a list field. Create it with to_list().
template <class T>
using ListDocument = Document<ListView<T>>;

template <class T>
ListDocument<T> to_list(std::vector<Document<T>> items) {
  api::Value list = api::Value::array();
  for (Document<T>& item : items) list.push_back(std::move(item).release());
  return ListDocument<T>(std::move(list));
}

// A copy of `present`, or a new object if it is null.
template <class T>
Document<T> copy_or_new(const Ptr<T>& present) {
  return present ? Document<T>(*present) : Document<T>();
}

using PodPtr = Ptr<corev1::Pod>;

// An Event that a plan wants recorded about its workload.
struct WorkloadEvent {
  const char* type;
  const char* reason;
  std::string message;
};

// Convert the results and arguments of functions that work on any kind.
template <class T>
std::vector<Ptr<T>> as_typed(std::vector<ObjectPtr> objects) {
  return std::vector<Ptr<T>>(std::make_move_iterator(objects.begin()),
                             std::make_move_iterator(objects.end()));
}
template <class T>
std::vector<ObjectPtr> as_untyped(const std::vector<Ptr<T>>& objects) {
  std::vector<ObjectPtr> out;
  out.reserve(objects.size());
  for (const Ptr<T>& object : objects) out.push_back(object.object());
  return out;
}

// Like set_condition(), and records the generation to which the condition refers.
void set_observed_condition(auto status, const api::ConditionUpdate& update,
                            std::int64_t generation, WallTime now) {
  set_condition(status, update, now);
  for (const auto condition : status.conditions().items()) {
    if (condition.view().type() == update.type)
      condition.set_observed_generation(omit_empty(generation));
  }
}

// Makes `earliest` the lower of the two. Nullopt stands for never.
template <class T>
void keep_earliest(std::optional<T>& earliest, std::type_identity_t<std::optional<T>> other) {
  if (other && (!earliest || *other < *earliest)) earliest = other;
}

// Nullopt if `text` is empty or not a timestamp.
std::optional<WallTime> time_of(std::string_view text);
WallTime created_at(api::ObjectView object);  // the epoch if it is unknown

bool pod_active(corev1::Pod pod);       // neither finished nor being deleted
bool pod_terminating(corev1::Pod pod);  // being deleted, not finished
std::optional<WallTime> pod_ready_since(corev1::Pod pod);
std::vector<corev1::ContainerStatus> sidecar_statuses(corev1::Pod pod);  // views of `pod`
// Whether the pod has been ready for at least `min_ready`. If it has been ready for less, lowers
// `wait` to the remaining time.
bool pod_available(corev1::Pod pod, Duration min_ready, WallTime now,
                   std::optional<Duration>* wait = nullptr);

// A workload's spec.replicas, or its default.
template <class Spec>
std::int64_t replicas_or_default(Spec spec) {
  return spec.has_replicas() ? spec.replicas() : 1;
}

bool controlled_by(api::ObjectView object, std::string_view uid);

// Resolves an IntOrString, with percentages relative to `total`; null gives `fallback`. Text that
// is neither a number nor a percentage counts as 0.
std::int64_t int_or_percent(const Value& value, std::int64_t total, bool round_up,
                            std::int64_t fallback);

// A stable hash of a pod template or of a revision's data, in the alphabet of generated names:
// FNV-1a over its canonical JSON, and over `collisions` where a name was already taken.
std::string template_hash(const Value& pod_template, std::optional<std::int64_t> collisions);

// Returns true if the error means that the namespace is terminating, so retrying is pointless.
bool namespace_terminating(const Error& error);

}  // namespace skiff::controllers
