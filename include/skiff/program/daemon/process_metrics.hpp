// The standard Prometheus process metrics, and the build version.
#pragma once

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/metrics.hpp"

namespace skiff::daemon {

WallTime process_start_time();

void publish_process_metrics(metrics::Registry& registry);

}  // namespace skiff::daemon
