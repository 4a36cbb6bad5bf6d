// The `limitedResources` of the ResourceQuota admission plugin ("Limit PriorityClass consumption by
// default" in the Kubernetes documentation).
#pragma once

#include "core/quota_usage.hpp"
#include "skiff/controlplane/registry/admission_settings.hpp"

namespace skiff::registry {

// Fails with forbidden if the write increases the usage of an object that consumes something
// limited, and none of `quotas`, those of its namespace, covers that.
Result<void> check_limited_resources(const std::vector<LimitedResource>& limited,
                                     const QuotaRequest& request,
                                     const std::vector<store::ItemPtr>& quotas);

}  // namespace skiff::registry
