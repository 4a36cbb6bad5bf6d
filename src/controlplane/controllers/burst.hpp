// Limits how far a controller gets ahead of the scheduler.
#pragma once

#include "skiff/api/views/core.hpp"

namespace skiff::controllers {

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
