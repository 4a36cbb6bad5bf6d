#include "offline_policy.hpp"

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

// Conditions, container states and tokens change all day, and a start can do with older ones.
bool is_routine_change(const api::Object& before, const api::Object& now) {
  if (now.kind() == "Node") {
    const Node a(before.root()), b(now.root());
    return has_same_definition(a, b) &&
           a.status().addresses().json() == b.status().addresses().json();
  }
  if (now.kind() != "Pod") return now.kind() == "TokenRequest";
  const Pod a(before.root()), b(now.root());
  return has_same_definition(a, b) && a.status().phase() == b.status().phase() &&
         a.status().start_time() == b.status().start_time() &&
         a.status().pod_ips().json() == b.status().pod_ips().json();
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
