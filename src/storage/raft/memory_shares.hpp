// How much memory catching up and repairing may take beside the state, in bytes.
#pragma once

#include <algorithm>

#include "skiff/lib/base/memory.hpp"

namespace skiff::raft {

// Entries that the leader keeps for followers that lag.
inline std::size_t max_lagging_bytes() { return MemoryMonitor::limit() / 8; }

// Entries that wait to be sent to one follower. The core sends the others again.
inline std::size_t max_queued_entry_bytes() {
  return std::max<std::size_t>(MemoryMonitor::limit() / 64, 2U << 20U);
}

// The part of a received snapshot that stays in memory.
inline std::size_t max_unspooled_bytes() { return MemoryMonitor::limit() / 32; }

}  // namespace skiff::raft
