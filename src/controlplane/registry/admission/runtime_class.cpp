// RuntimeClass admission: copies a class's overhead and scheduling constraints to its pods
// (KEP-585, KEP-688).
#include "admission/steps.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/views/node.hpp"

namespace skiff::registry::admission {
namespace {

namespace corev1 = api::corev1;
namespace nodev1 = api::nodev1;

Error rejected(const Call& call, const Value& pod, const std::string& reason) {
  return forbid(call, pod, "pod rejected: " + reason);
}

// Null if the pod names none.
Result<ObjectPtr> runtime_class_of(const Call& call, const Value& pod) {
  const auto& name = corev1::Pod(pod).spec().runtime_class_name();
  if (name.empty()) return ObjectPtr();
  if (name == "." || name == ".." || name.view().find_first_of("/%") != std::string_view::npos)
    return Error{Code::internal, "invalid name of a RuntimeClass: \"" + name + '"'};
  const ItemPtr item = call.core.find("node.k8s.io", "runtimeclasses", "", name);
  if (!item) return rejected(call, pod, "RuntimeClass \"" + name + "\" not found");
  return object_of(item);
}

Result<void> set_placement(const Call& call, nodev1::Scheduling scheduling, Value& pod) {
  const auto spec = api::edit<corev1::Pod>(pod).spec();
  for (const api::Member& m : scheduling.node_selector().members()) {
    const Value& requested = spec.view().node_selector().json()[m.name];
    if (!requested.is_null() && !(requested == m.value)) {
      return rejected(call, pod,
                      "conflict: runtimeClass.scheduling.nodeSelector[" + std::string(m.name) +
                          "] = " + m.value.as_string() + "; pod.spec.nodeSelector[" +
                          std::string(m.name) + "] = " + requested.as_string());
    }
    spec.node_selector().set(m.name, m.value.as_string());
  }
  if (scheduling.is_set()) merge_tolerations(pod, scheduling.tolerations().json());
  return {};
}

}  // namespace

Result<void> apply_runtime_class(Call& call, Value& pod) {
  SKIFF_TRY(const ObjectPtr object, runtime_class_of(call, pod));
  if (!object) return {};
  const nodev1::RuntimeClass runtime(object->root());
  if (const auto fixed = runtime.overhead().pod_fixed(); !fixed.empty()) {
    if (!corev1::Pod(pod).spec().overhead().empty()) SKIFF_CHECK(check_overhead(call, pod));
    api::edit<corev1::Pod>(pod).spec().set_overhead(fixed);
  }
  return set_placement(call, runtime.scheduling(), pod);
}

Result<void> check_overhead(Call& call, const Value& pod) {
  SKIFF_TRY(const ObjectPtr object, runtime_class_of(call, pod));
  const auto runtime = api::view_or_null<nodev1::RuntimeClass>(object ? &object->root() : nullptr);
  const auto fixed = runtime.overhead().pod_fixed();
  const auto requested = corev1::Pod(pod).spec().overhead();
  if (api::amounts_of(requested.json()) == api::amounts_of(fixed.json())) return {};
  return rejected(call, pod,
                  fixed.empty()
                      ? "Pod Overhead set without corresponding RuntimeClass defined Overhead"
                      : "Pod's Overhead doesn't match RuntimeClass's defined Overhead");
}

}  // namespace skiff::registry::admission
