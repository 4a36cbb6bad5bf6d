// The HorizontalPodAutoscaler (HPA) replica calculator: reads one metric and computes the desired
// replicas.
#pragma once

#include "autoscaling/hpa_metrics.hpp"
#include "kinds.hpp"

namespace skiff::controllers {

// What is scaled, as it is when an autoscaler looks at it.
struct ScaleTarget {
  Ref ref;  // of the subresource scale
  ObjectPtr scale;
  std::string selector;  // of its pods
  std::vector<ObjectPtr> pods;
  std::int64_t replicas = 0;  // that there shall be
  std::int64_t present = 0;   // that there are
};

struct Measured {
  Result<Proposal> proposal{Error{}};
  std::string name;   // "cpu resource utilization (percentage of request)"
  std::string value;  // what could not be had when it failed: "cpu resource metric value"
  Value current;      // for status.currentMetrics
};

// `metric` of `autoscaler`; everything pointed to outlives the task.
Task<Measured> measure(const MetricsReader* metrics, const Kinds* kinds,
                       const api::Object* autoscaler, const Value* metric,
                       const ScaleTarget* target, WallTime now);

}  // namespace skiff::controllers
