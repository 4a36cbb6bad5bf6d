// The standard Prometheus process metrics, and the build version.
#pragma once

#include "skiff/base/clock.hpp"
#include "skiff/base/metrics.hpp"

namespace skiff::process {

WallTime process_start_time();

void publish_process_metrics(metrics::Registry& registry);

}  // namespace skiff::process
