// What every Prometheus client library says of its process, and which version it is.
#pragma once

#include "skiff/base/metrics.hpp"

namespace skiff::app {

void publish_process(metrics::Registry& registry);

}  // namespace skiff::app
