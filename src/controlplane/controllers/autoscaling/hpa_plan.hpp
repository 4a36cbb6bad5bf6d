// The HorizontalPodAutoscaler (HPA) scaling algorithm ("Horizontal Pod Autoscaling", algorithm
// details). Pure functions. Values are in milli-units.
#pragma once

#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "objects.hpp"
#include "skiff/api/editors/autoscaling_v2.hpp"

namespace skiff::controllers {

namespace autoscalingv2 = api::autoscalingv2;

// How far a metric may deviate from its target without causing scaling: 0.1 is 10%.
struct Tolerance {
  double up = 0.1;
  double down = 0.1;
  bool allows(double ratio) const { return ratio >= 1.0 - down && ratio <= 1.0 + up; }
};

// One pod's usage during the `window` that ends at `at`.
struct Sample {
  std::int64_t value = 0;
  WallTime at{};
  Duration window{};
};
using Samples = std::map<std::string, Sample>;  // by the pod's name

// The replica count that one metric proposes.
struct Recommendation {
  std::int64_t replicas = 0;
  // Per pod; the total for Object and External metrics with a Value target.
  std::int64_t average = 0;
  std::optional<std::int64_t> utilization;  // percent of what was requested
};

struct PodTarget {
  std::string resource;   // "cpu", "memory"; "" for a custom metric
  std::string container;  // "" for the whole pod
  // Exactly one of the two is set.
  std::optional<std::int64_t> utilization;
  std::int64_t average = 0;
};

// Computes replicas from a per-pod metric. Pods without samples are counted conservatively, and
// newly started pods are excluded. Fails with Code::invalid and the reason if there is too little
// data.
Result<Recommendation> replicas_for_pods(std::span<const PodPtr> pods, Samples samples,
                                         std::int64_t replicas, const PodTarget& target,
                                         Tolerance tolerance, WallTime now);

// Computes replicas from the ratio of a single `value` to `target`, for the ready `pods`. Fails
// if it needs their number and there are no pods at all.
Result<Recommendation> replicas_for_value(std::int64_t value, std::int64_t target,
                                          std::int64_t replicas, std::span<const PodPtr> pods,
                                          Tolerance tolerance);
// The same, where `target` is a per-pod average.
Recommendation replicas_for_average(std::int64_t value, std::int64_t target, std::int64_t replicas,
                                    Tolerance tolerance);

// An HPA's state between reconciles.
struct ScaleHistory {
  struct Entry {
    WallTime at{};
    std::int64_t count = 0;
  };
  std::vector<Entry> recommendations;
  std::vector<Entry> changes;  // pods added; negative if removed
};

struct LimitedReplicas {
  std::int64_t replicas = 0;
  api::ConditionUpdate able_to_scale;
  api::ConditionUpdate scaling_limited;
};

// Limits `desired` by the HPA's spec.behavior, as the API has defaulted it, and replica bounds, and
// records the recommendation.
LimitedReplicas limit_scaling(autoscalingv2::HorizontalPodAutoscalerSpec spec, std::int64_t current,
                              std::int64_t desired, ScaleHistory& history, WallTime now);

inline std::int64_t min_replicas(autoscalingv2::HorizontalPodAutoscalerSpec spec) {
  return spec.has_min_replicas() ? spec.min_replicas() : 1;
}
Tolerance tolerance_of(autoscalingv2::HorizontalPodAutoscalerSpec spec);

}  // namespace skiff::controllers
