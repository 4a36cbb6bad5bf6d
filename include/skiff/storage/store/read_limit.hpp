// Sizes reads of old versions. They come from the log, so they do not share the store's memory.
#pragma once

#include "skiff/lib/base/memory.hpp"

namespace skiff::store {

// How many records, up to `wanted`, fit in the available memory even if all of them are of the
// largest size. Use on the event loop only.
inline std::size_t log_read_limit(std::size_t wanted) {
  constexpr std::size_t kMinRecords = 4, kBytesPerRecord = 4U << 20U;
  return std::min(wanted, kMinRecords + MemoryMonitor::available() / kBytesPerRecord);
}

}  // namespace skiff::store
