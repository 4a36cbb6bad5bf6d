// Finds the items of a list by name, for callers that look up many of them: O(log n) each. The
// lifetime rules of "skiff/api/view.hpp" apply. Not thread-safe, even if const.
#pragma once

#include <algorithm>
#include <string_view>
#include <vector>

#include "skiff/api/helpers/views.hpp"

namespace skiff::api {

template <class T>
class ByName {
 public:
  explicit ByName(ListView<T> list) noexcept : list_(list) {}

  // The first item with this name; check is_set().
  T operator[](std::string_view name) const {
    // Short lists, and a few searches, are not worth an allocation.
    constexpr std::size_t kFew = 8;
    if (list_.size() <= kFew || ++searches_ <= kFew)
      return list_.find_if([&](T item) { return item.name() == name; });
    if (sorted_.empty()) {
      for (std::size_t i = 0; i < list_.size(); ++i) sorted_.emplace_back(list_[i].name(), i);
      std::sort(sorted_.begin(), sorted_.end());
    }
    const auto at = std::lower_bound(sorted_.begin(), sorted_.end(), Entry(name, 0));
    return at != sorted_.end() && at->first == name ? list_[at->second] : absent<T>();
  }

 private:
  using Entry = std::pair<std::string_view, std::size_t>;  // a name and its index in the list

  ListView<T> list_;
  mutable std::size_t searches_ = 0;
  mutable std::vector<Entry> sorted_;
};

// The init, regular and ephemeral containers of a pod.
class ContainersByName {
 public:
  explicit ContainersByName(corev1::PodSpec spec) noexcept
      : lists_{ByName(spec.init_containers()), ByName(spec.containers()),
               ByName(ephemeral_containers(spec))} {}

  corev1::Container operator[](std::string_view name) const {
    for (const auto& list : lists_) {
      if (const corev1::Container container = list[name]; container.is_set()) return container;
    }
    return absent<corev1::Container>();
  }

 private:
  std::array<ByName<corev1::Container>, 3> lists_;
};

}  // namespace skiff::api
