// Lookups in a pod. The functions are pure, and the views that they return point into the pod.
#pragma once

#include <array>
#include <functional>
#include <string>
#include <string_view>

#include "common/api_types.hpp"
#include "skiff/api/helpers/by_name.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/lib/base/seconds.hpp"

namespace skiff::kubelet {

using api::is_sidecar;

// The element with this name; check is_set().
template <class T>
T find_named(api::ListView<T> list, std::string_view name) {
  return list.find_if([&](T item) { return item.name() == name; });
}

// The regular, init or ephemeral container with this name; check is_set(). For many lookups, use
// ManagedPod::container() or api::ContainersByName.
inline corev1::Container find_container(corev1::Pod pod, std::string_view name) {
  return api::ContainersByName(pod.spec())[name];
}

// Whether `item` is a view of one of the list's items, and not only equal to one.
inline bool is_item_of(api::View list, api::View item) {
  const auto items = list.json().items();
  return std::less_equal<>()(items.data(), &item.json()) &&
         std::less<>()(&item.json(), items.data() + items.size());
}

// In these three, `container` is unset or a view into this very version of `pod`.

// Includes sidecars.
inline bool is_init_container(corev1::Pod pod, corev1::Container container) {
  return is_item_of(pod.spec().init_containers(), container);
}

// An ephemeral container (KEP-277) runs at most once and does not affect the pod's state.
inline bool is_ephemeral(corev1::Pod pod, corev1::Container container) {
  return is_item_of(pod.spec().ephemeral_containers(), container);
}

// The fieldPath of Events about a container, such as "spec.initContainers{setup}"; "" if it is
// unset.
inline std::string container_field(corev1::Pod pod, corev1::Container container) {
  const auto& name = container.name();
  if (is_init_container(pod, container)) return "spec.initContainers{" + name + "}";
  if (is_ephemeral(pod, container)) return "spec.ephemeralContainers{" + name + "}";
  return container.is_set() ? "spec.containers{" + name + "}" : "";
}

// The statuses of the init, regular and ephemeral containers, in this order.
inline std::array<api::ListView<corev1::ContainerStatus>, 3> container_status_lists(
    corev1::PodStatus status) {
  return {status.init_container_statuses(), status.container_statuses(),
          status.ephemeral_container_statuses()};
}

// The runtime's ID in the containerID of a pod's status, which is "RUNTIME://ID".
inline std::string runtime_container_id(const std::string& id) {
  return id.substr(id.rfind('/') + 1);
}

// A static pod's UID is the hash of its manifest. UIDs from the API server are UUIDs, with dashes.
inline constexpr std::size_t kStaticUidLength = 32;
inline bool is_static_uid(std::string_view uid) {
  return uid.size() == kStaticUidLength && uid.find('-') == std::string_view::npos;
}

// "web_default(uid)", as upstream's messages name pods.
inline std::string format_pod(corev1::Pod pod) {
  return pod.name() + "_" + pod.ns() + "(" + pod.uid() + ")";
}

// Pods from this priority on are not evicted, and are stopped last: system-cluster-critical.
inline constexpr std::int64_t kSystemCriticalPriority = 2'000'000'000;
// A static pod is critical too, because nothing would replace it.
inline bool is_critical_pod(corev1::Pod pod) {
  return is_static_uid(pod.uid()) || pod.spec().priority() >= kSystemCriticalPriority;
}

}  // namespace skiff::kubelet
