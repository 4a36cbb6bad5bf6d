// Limits the memory of the objects that a controller builds before it creates them.
#pragma once

#include <algorithm>

#include "skiff/api/value.hpp"

namespace skiff::controllers {

inline constexpr std::size_t kBurstBytes = 16U << 20U;

// How many pods to build at once from the template in `owner`: between 1 and `limit`.
template <class Count>
Count burst_size(const api::Value& owner, Count limit) {
  return std::clamp<Count>(static_cast<Count>(kBurstBytes / owner.footprint()), 1, limit);
}

}  // namespace skiff::controllers
