// The standard Prometheus process metrics, and the build version.
#pragma once

#include "skiff/base/metrics.hpp"

namespace skiff::app {

void publish_process(metrics::Registry& registry);

}  // namespace skiff::app
