// Discovery priorities of the built-in API groups and versions.
#include "skiff/api/group_priority.hpp"

#include <algorithm>

#include "skiff/api/emulation.hpp"

namespace skiff::api {
namespace {

constexpr GroupPriority kPriorities[] = {
    {"", "v1", 18000, 1},
    {"apps", "v1", 17800, 15},
    {"events.k8s.io", "v1", 17750, 15},
    {"authentication.k8s.io", "v1", 17700, 15},
    {"authorization.k8s.io", "v1", 17600, 15},
    {"autoscaling", "v2", 17500, 30},
    {"autoscaling", "v1", 17500, 15},
    {"batch", "v1", 17400, 15},
    {"certificates.k8s.io", "v1", 17300, 15},
    {"networking.k8s.io", "v1", 17200, 15},
    {"policy", "v1", 17100, 15},
    {"rbac.authorization.k8s.io", "v1", 17000, 15},
    {"storage.k8s.io", "v1", 16800, 15},
    {"admissionregistration.k8s.io", "v1", 16700, 15},
    {"apiextensions.k8s.io", "v1", 16700, 15},
    {"scheduling.k8s.io", "v1", 16600, 15},
    {"coordination.k8s.io", "v1", 16500, 15},
    {"node.k8s.io", "v1", 16300, 15},
    {"discovery.k8s.io", "v1", 16200, 15},
    {"resource.k8s.io", "v1", 16200, 21},
    {"flowcontrol.apiserver.k8s.io", "v1", 16100, 21},
    {"flowcontrol.apiserver.k8s.io", "v1beta3", 16100, 13},
    {"storagemigration.k8s.io", "v1", 15800, 15},
};

struct ServedPriorities {
  ServedPriorities() {
    for (const GroupPriority& p : kPriorities) {
      const auto is_served = [&](const Resource& r) {
        return r.group == p.group && r.version == p.version;
      };
      if (std::ranges::any_of(resources(), is_served)) rows.push_back(p);
    }
  }
  std::vector<GroupPriority> rows;
};

}  // namespace

std::span<const GroupPriority> built_in_priorities() {
  return per_release<ServedPriorities>().rows;
}

const GroupPriority* built_in_priority(std::string_view group, std::string_view version) {
  for (const GroupPriority& p : built_in_priorities()) {
    if (p.group == group && p.version == version) return &p;
  }
  return nullptr;
}

}  // namespace skiff::api
