// The state directory shares a small tmpfs with the host, and holds files whose size the author of
// a pod chooses: volumes with Secrets, and environments. No pod may leave the others without room.
#pragma once

#include <cstdint>
#include <string>

#include "skiff/base/result.hpp"

namespace skiff::runtime {

// Up to this size, a pod's volumes or a container's configuration may use the reserve.
inline constexpr std::uint64_t kSmallStateBytes = 256U << 10U;

// Fails with too_large if writing `bytes` in `directory` would use the reserve: the last half of
// the file system, but at most 256 MiB. Blocks.
Result<void> check_state_space(const std::string& directory, std::uint64_t bytes);

}  // namespace skiff::runtime
