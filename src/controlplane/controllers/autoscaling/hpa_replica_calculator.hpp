// The HorizontalPodAutoscaler (HPA) replica calculator: reads one metric and computes the desired
// replicas.
#pragma once

#include "autoscaling/hpa_metrics.hpp"
#include "custom_resources.hpp"
#include "skiff/api/editors/autoscaling.hpp"

namespace skiff::controllers {

// The current state of an HPA's scale target.
struct ScaleTarget {
  Ref ref;  // of the scale subresource
  Ptr<api::autoscalingv1::Scale> scale;
  std::string selector;  // of its pods
  std::vector<PodPtr> pods;
  std::int64_t replicas = 0;  // desired replicas
};

struct Measurement {
  Result<Recommendation> recommendation{Error{}};
  std::string name;         // "cpu resource utilization (percentage of request)"
  std::string description;  // for error messages: "cpu resource metric value"
  Document<autoscalingv2::MetricStatus> status;  // for status.currentMetrics
};

// Reads `metric` of `autoscaler`. Everything that the arguments refer to must outlive the task.
Task<Measurement> measure(const MetricsClient* metrics, const RestMapper* mapper,
                          autoscalingv2::HorizontalPodAutoscaler autoscaler,
                          autoscalingv2::MetricSpec metric, const ScaleTarget* target,
                          WallTime now);

}  // namespace skiff::controllers
