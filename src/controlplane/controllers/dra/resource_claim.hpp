// The ResourceClaim controllers (KEP-4381): what they share with device taint eviction.
#pragma once

#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/editors/resource.hpp"

namespace skiff::controllers {

namespace resourcev1 = api::resourcev1;
using resourcev1::ResourceClaim;

// Whether the pod is among the claim's consumers.
bool reserved_for(ResourceClaim claim, const std::string& pod_uid);

}  // namespace skiff::controllers
