// Extended resources backed by a DeviceClass (KEP-5004): for a request such as `example.com/gpu:
// 1`, the scheduler creates a ResourceClaim. Pure functions.
#pragma once

#include <map>
#include <string>

#include "skiff/api/object.hpp"

namespace skiff::scheduler {

// Extended resource -> device class.
using ResourceClasses = std::map<std::string, std::string, std::less<>>;

struct ExtendedRequests {
  api::Value requests;  // spec.devices.requests of the claim
  api::Value mappings;  // which of them each container is given, as the pod's status says it
};

// Builds requests for the containers' extended resources in `classes`. Init containers reuse the
// devices of later containers where possible.
ExtendedRequests extended_requests(const api::Object& pod, const ResourceClasses& classes);

// The claim for them, to be created.
api::Value extended_claim(const api::Object& pod, api::Value requests);

}  // namespace skiff::scheduler
