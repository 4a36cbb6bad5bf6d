// Extended resources backed by a DeviceClass (KEP-5004): for a request such as `example.com/gpu:
// 1`, the scheduler creates a ResourceClaim. Pure functions.
#pragma once

#include <map>
#include <string>

#include "devices/inventory.hpp"

namespace skiff::scheduler {

// Extended resource -> device class.
using ResourceClasses = std::map<std::string, std::string, std::less<>>;

struct ExtendedResourceClaim {
  Document<resourcev1::ResourceClaim> claim;
  // Which requests each container is given, for the pod's status.extendedResourceClaimStatus.
  std::vector<Document<corev1::ContainerExtendedResourceRequest>> mappings;
};

// Builds the claim for the containers' extended resources in `classes`. Init containers reuse the
// devices of later containers where possible.
ExtendedResourceClaim extended_resource_claim(corev1::Pod pod, const ResourceClasses& classes);

}  // namespace skiff::scheduler
