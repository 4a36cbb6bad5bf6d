// The HorizontalPodAutoscaler (HPA) replica calculator: reads one metric and computes the desired
// replicas.
#pragma once

#include "autoscaling/hpa_metrics.hpp"
#include "kinds.hpp"

namespace skiff::controllers {

// The current state of an HPA's scale target.
struct ScaleTarget {
  Ref ref;  // of the subresource scale
  ObjectPtr scale;
  std::string selector;  // of its pods
  std::vector<ObjectPtr> pods;
  std::int64_t replicas = 0;  // desired replicas
  std::int64_t present = 0;   // current replicas
};

struct Measured {
  Result<Recommendation> proposal{Error{}};
  std::string name;   // "cpu resource utilization (percentage of request)"
  std::string value;  // for error messages: "cpu resource metric value"
  Value current;      // for status.currentMetrics
};

// `metric` of `autoscaler`; everything pointed to outlives the task.
Task<Measured> measure(const MetricsClient* metrics, const Kinds* kinds,
                       const api::Object* autoscaler, const Value* metric,
                       const ScaleTarget* target, WallTime now);

}  // namespace skiff::controllers
