#include "offline_policy.hpp"

#include <algorithm>

#include "skiff/api/views/core.hpp"

namespace skiff::agent {
namespace {

using api::corev1::Node;
using api::corev1::Pod;

template <class T>
bool has_same_definition(T a, T b) {
  return a.labels().json() == b.labels().json() &&
         a.annotations().json() == b.annotations().json() && a.spec().json() == b.spec().json();
}

// The members of a status that change all day, and for which a start can do with older values.
constexpr std::string_view kRoutineStatus[] = {"conditions", "containerStatuses", "images",
                                               "initContainerStatuses"};

api::Value lasting_status(const api::Object& object) {
  api::Value out = api::Value::object();
  for (const auto& [name, value] : object.root()["status"].members()) {
    if (std::ranges::count(kRoutineStatus, name) == 0) out.set(name, value);
  }
  return out;
}

bool is_routine_change(const api::Object& before, const api::Object& now) {
  if (now.kind() != "Node" && now.kind() != "Pod") return now.kind() == "TokenRequest";
  const bool is_defined_alike = now.kind() == "Node"
                                    ? has_same_definition(Node(before.root()), Node(now.root()))
                                    : has_same_definition(Pod(before.root()), Pod(now.root()));
  return is_defined_alike && lasting_status(before) == lasting_status(now);
}

bool is_same_version(const api::Object& a, const api::Object& b) {
  return a.resource_version().empty() ? a.json() == b.json()
                                      : a.resource_version() == b.resource_version();
}

}  // namespace

// A Job can report no result without the API, and a CronJob would cause writes at each run.
bool is_stored(CachedPods pods, const api::Object& object) {
  if (pods != CachedPods::long_running || object.kind() != "Pod") return true;
  const Pod pod(object.root());
  return pod.spec().restart_policy() == api::corev1::RestartPolicy::kAlways && !pod.deleting() &&
         pod.status().phase() != "Failed" && pod.status().phase() != "Succeeded";
}

Urgency urgency_of(CachedPods pods, bool starts_them, const api::ObjectPtr& before,
                   const api::ObjectPtr& now) {
  const bool had = before && is_stored(pods, *before);
  const bool has = now && is_stored(pods, *now);
  if (!had && !has) return Urgency::none;
  // Once the kubelet confirms a deletion, the pod may be replaced on another node. The deletion
  // must be on disk first, or the pod would run twice after a power failure.
  if (had && (!has || before->uid() != now->uid() || before->deleting() != now->deleting()))
    return starts_them ? Urgency::durable : Urgency::throttled;
  if (!had) return starts_them ? Urgency::prompt : Urgency::throttled;
  if (is_same_version(*before, *now)) return Urgency::none;
  return is_routine_change(*before, *now) ? Urgency::lazy : Urgency::throttled;
}

}  // namespace skiff::agent
