// The state directory shares a small tmpfs with the host, and holds files whose size the author of
// a pod chooses: volumes with Secrets, and environments. No pod may exhaust that space.
#pragma once

#include <cstdint>
#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/shares.hpp"

namespace skiff::runtime {

// Up to this size, a pod's volumes may use the reserve, and so may its containers' configurations.
inline constexpr std::uint64_t kSmallStateBytes = 256U << 10U;

// The bytes already used by either volumes or configurations.
struct StateUsage {
  std::uint64_t pod = 0;
  std::uint64_t name_space = 0;  // includes `pod`
  std::uint64_t node = 0;        // includes `name_space`
};

// Enters what has been written in the namespaces' accounts. Only check_state_space() refuses.
class StateAccount {
 public:
  Shares::Lease charge(std::string_view ns, std::uint64_t bytes) {
    return bytes == 0 ? Shares::Lease() : shares_.acquire(ns, static_cast<std::size_t>(bytes));
  }

 private:
  Shares shares_{SIZE_MAX / 2, Shares::WhenLargest::refuse, "run_bytes"};
};

// Whether a pod may write `bytes` more in `directory`. Beyond kSmallStateBytes, it must leave free
// the reserve, which is half of the file system but at most 256 MiB, and as much again as its
// namespace holds. So a namespace gets at most half of what the others have left. These files are
// memory too, so the same holds for a quarter of the memory limit. Fails with too_large. Blocks.
Result<void> check_state_space(const std::string& directory, std::uint64_t bytes, StateUsage usage);

}  // namespace skiff::runtime
