// Lookups in a pod. The functions are pure, and the views that they return point into the pod.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/editor.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/base/seconds.hpp"

namespace skiff::kubelet {

namespace corev1 = api::corev1;
using api::is_sidecar;
using api::ObjectPtr;
using api::Value;
using PodPtr = api::Ptr<corev1::Pod>;

// The element with this name; check is_set().
template <class T>
T find_named(api::ListView<T> list, std::string_view name) {
  return list.find_if([&](T item) { return item.name() == name; });
}

// The regular, init or ephemeral container with this name; check is_set().
inline corev1::Container find_container(corev1::Pod pod, std::string_view name) {
  for (const auto list : api::container_lists(pod.spec())) {
    if (const auto container = find_named(list, name); container.is_set()) return container;
  }
  return api::absent<corev1::Container>();
}

// Includes sidecars.
inline bool is_init_container(corev1::Pod pod, std::string_view name) {
  return find_named(pod.spec().init_containers(), name).is_set();
}

// An ephemeral container (KEP-277) runs at most once and does not affect the pod's state.
inline bool is_ephemeral(corev1::Pod pod, std::string_view name) {
  return find_named(pod.spec().ephemeral_containers(), name).is_set();
}

// The fieldPath of Events about a container, such as "spec.initContainers{setup}"; "" if the pod
// has no such container.
inline std::string container_field(corev1::Pod pod, const std::string& name) {
  if (is_init_container(pod, name)) return "spec.initContainers{" + name + "}";
  if (is_ephemeral(pod, name)) return "spec.ephemeralContainers{" + name + "}";
  return find_container(pod, name).is_set() ? "spec.containers{" + name + "}" : "";
}

// The statuses of the init, regular and ephemeral containers, in this order.
inline std::array<api::ListView<corev1::ContainerStatus>, 3> container_status_lists(
    corev1::PodStatus status) {
  return {status.init_container_statuses(), status.container_statuses(),
          status.ephemeral_container_statuses()};
}

// The containerID in a pod's status, for an ID of the runtime.
inline std::string api_container_id(const std::string& id) { return "skiff://" + id; }

// A static pod's UID is the hash of its manifest. UIDs from the API server are UUIDs, with dashes.
inline constexpr std::size_t kStaticUidLength = 32;
inline bool is_static_uid(std::string_view uid) {
  return uid.size() == kStaticUidLength && uid.find('-') == std::string_view::npos;
}

// "web_default(uid)", as upstream's messages name pods.
inline std::string pod_label(corev1::Pod pod) {
  return pod.name() + "_" + pod.ns() + "(" + pod.uid() + ")";
}

// The same for untyped documents. Null means not found.
inline const Value* find_named(const Value& list, std::string_view name) {
  const auto item = find_named(api::ListView<corev1::LocalObjectReference>(list), name);
  return item.is_set() ? &item.json() : nullptr;
}
inline const Value* find_container(const Value& pod, std::string_view name) {
  const auto container = find_container(corev1::Pod(pod), name);
  return container.is_set() ? &container.json() : nullptr;
}
inline bool is_ephemeral(const Value& pod, std::string_view name) {
  return is_ephemeral(corev1::Pod(pod), name);
}
inline std::string container_field(const Value& pod, const std::string& name) {
  return container_field(corev1::Pod(pod), name);
}
inline std::string pod_label(const Value& pod) { return pod_label(corev1::Pod(pod)); }

}  // namespace skiff::kubelet
