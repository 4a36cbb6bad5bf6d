// Metrics of NetworkPolicy enforcement.
#pragma once

#include "skiff/lib/base/metrics.hpp"

namespace skiff::network {

// 1 while the PolicyController fails to write its rules to the kernel, otherwise 0.
inline metrics::Gauge& policy_sync_failing(metrics::Registry& registry) {
  return registry.gauge("skiff_network_policy_sync_failing",
                        "Whether the last write of the NetworkPolicy rules failed.");
}

}  // namespace skiff::network
