// Tells the changes of users from those of the cluster's components, which derive from them.
#pragma once

#include <algorithm>
#include <string_view>

namespace skiff::history {

inline bool is_system_author(std::string_view author) {
  static constexpr std::string_view kComponents[] = {
      "system:kube-",           "system:node:",     "system:bootstrap:",
      "system:helm-controller", "system:apiserver", "system:serviceaccount:kube-system:"};
  if (author == "system:admin/skiff-supervisor") return true;  // of a local cluster
  return std::ranges::any_of(kComponents,
                             [&](std::string_view name) { return author.starts_with(name); });
}

}  // namespace skiff::history
