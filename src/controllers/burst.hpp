// Limits how many pods a controller builds at once, and how far it gets ahead of the scheduler.
#pragma once

#include <algorithm>

#include "skiff/api/object.hpp"

namespace skiff::controllers {

inline constexpr std::size_t kBurstBytes = 16U << 20U;

// How many pods to build at once from the template in `owner`: between 1 and `limit`.
template <class Count>
Count burst_size(const api::Value& owner, Count limit) {
  return std::clamp<Count>(static_cast<Count>(kBurstBytes / owner.footprint()), 1, limit);
}

// How many more pods `owner` may create before some of its `unscheduled` ones have been scheduled.
// Without this limit, a huge replica count would fill the memory with pods that no node can run.
std::int64_t unscheduled_headroom(const api::Value& owner, std::int64_t unscheduled);
bool counts_as_unscheduled(const api::Value& owner, const api::Object& pod);

// The Event for an owner that has no headroom.
inline constexpr const char* kUnscheduledReason = "TooManyUnscheduledPods";
inline constexpr const char* kUnscheduledMessage =
    "More pods will be created once some of the pending ones have been scheduled";

}  // namespace skiff::controllers
