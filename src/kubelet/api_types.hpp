// Short names for the typed API objects that the kubelet's components use.
#pragma once

#include <string_view>

#include "skiff/api/editor.hpp"
#include "skiff/api/helpers/views.hpp"

namespace skiff::kubelet {

namespace corev1 = api::corev1;
using api::Document;
using api::Ptr;
using PodPtr = Ptr<corev1::Pod>;

// The element with this name; check is_set().
template <class T>
T item_named(api::ListView<T> list, std::string_view name) {
  return list.find_if([&](T item) { return item.name() == name; });
}

// The init, regular or ephemeral container with this name; check is_set().
inline corev1::Container container_named(corev1::Pod pod, std::string_view name) {
  for (const auto containers : api::container_lists(pod.spec())) {
    if (const auto container = item_named(containers, name); container.is_set()) return container;
  }
  return api::absent<corev1::Container>();
}

// Pods from this priority on are not evicted, and are stopped last: system-cluster-critical.
inline constexpr std::int64_t kSystemCriticalPriority = 2'000'000'000;

}  // namespace skiff::kubelet
