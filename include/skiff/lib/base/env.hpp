// The dependencies injected into every component instead of globals. Copied freely; the pointees
// outlive all components.
#pragma once

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/metrics.hpp"
#include "skiff/lib/base/random.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff {

struct Env {
  Executor executor;  // runs one handler at a time
  Clock* clock = nullptr;
  Random* random = nullptr;
  metrics::Registry* metrics = nullptr;
  BlockingPool* blocking = nullptr;
};

}  // namespace skiff
