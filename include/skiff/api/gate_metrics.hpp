// The metric through which users find out whether a feature gate is enabled.
#pragma once

#include "skiff/lib/base/metrics.hpp"

namespace skiff::api {

// Adds kubernetes_feature_enabled, with a series for each gate of the release that is current when
// the metrics are rendered.
void publish_gate_metrics(metrics::Registry& registry);

}  // namespace skiff::api
