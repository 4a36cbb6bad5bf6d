// API group and version priorities, as declared by the built-in APIServices. They order discovery,
// and so decide which group and version an ambiguous resource name resolves to.
#pragma once

#include <span>
#include <string_view>

namespace skiff::api {

struct GroupPriority {
  std::string_view group;
  std::string_view version;
  int group_priority = 0;  // groupPriorityMinimum of the APIService
  int version_priority = 0;
};

// Returns every built-in group-version that has an APIService. metrics.k8s.io has none, so that a
// metrics server can register its own.
std::span<const GroupPriority> built_in_priorities();
// Returns null if the group-version is not in built_in_priorities().
const GroupPriority* built_in_priority(std::string_view group, std::string_view version);

// Priority of the group-versions added by CRDs.
inline constexpr int kCustomGroupPriority = 1000;
inline constexpr int kCustomVersionPriority = 100;

}  // namespace skiff::api
