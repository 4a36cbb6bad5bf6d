// Limits how many pods a controller builds at once, and how far it gets ahead of the scheduler.
#pragma once

#include <algorithm>

#include "skiff/api/views/core.hpp"

namespace skiff::controllers {

inline constexpr std::size_t kBurstBytes = 16U << 20U;

// How many pods to build at once from the template in `source`: between 1 and `limit`.
template <class Count>
Count burst_size(api::View source, Count limit) {
  return std::clamp<Count>(static_cast<Count>(kBurstBytes / source.json().footprint()), 1, limit);
}

// How many more pods a workload with this `spec` may create before some of its `unscheduled` ones
// have been scheduled. Without this limit, a huge replica count would fill the memory with pods
// that no node can run.
std::int64_t unscheduled_headroom(api::View spec, std::int64_t unscheduled);
bool counts_as_unscheduled(api::corev1::PodTemplateSpec pod_template, api::corev1::Pod pod);

// The Event for an owner that has no headroom.
inline constexpr const char* kUnscheduledReason = "TooManyUnscheduledPods";
inline constexpr const char* kUnscheduledMessage =
    "More pods will be created once some of the pending ones have been scheduled";

}  // namespace skiff::controllers
