// Finds accesses to state without a lock that come from outside its strand. Unlike ThreadSanitizer,
// it does so even if the owner is idle, or if one thread runs all strands.
#pragma once

#include "skiff/lib/base/env.hpp"

namespace skiff {

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
inline constexpr bool kChecksOwners = true;
#else
inline constexpr bool kChecksOwners = false;
#endif

// False if the caller belongs to another strand than `owner`, or is on a thread that runs none.
// If `owner` does not come from a Supervisor, only work that a component's task has passed to a
// BlockingPool is recognized. Thread-safe.
bool may_use_state_of(const Executor& owner) noexcept;

// Aborts a sanitizer build unless may_use_state_of(owner). Other builds contain no code for it.
inline void check_owner(const Executor& owner) noexcept {
  if constexpr (kChecksOwners)
    SKIFF_ASSERT(may_use_state_of(owner), "state is used outside the strand that owns it");
}

}  // namespace skiff
