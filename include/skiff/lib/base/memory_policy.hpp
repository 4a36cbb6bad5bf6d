// What happens when memory is short. MemoryMonitor measures, and this file decides: no other file
// has a fraction of the memory limit. Sizes are in bytes, and the functions are thread-safe.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "skiff/lib/base/memory.hpp"

namespace skiff {

// How much of the limit the process uses. registry/write/memory_admission.cpp says whom a write
// serves. What a level does, the higher ones do too.
enum class Pressure : std::uint8_t { normal, elevated, high, severe, critical, exhausted };

struct PressureLevel {
  Pressure pressure;
  std::size_t numerator, denominator;  // it begins above this fraction of the limit
};

inline constexpr auto kPressureLevels = std::to_array<PressureLevel>({
    // `skiff status` warns.
    {Pressure::elevated, 2, 3},
    // New objects get status 429, unless they serve a small namespace or the cluster itself. So do
    // updates that grow an object beyond 16 KiB by more than 1 KiB. The namespaces with the most
    // Events lose their oldest. Slow readers of large responses and slow watches are disconnected.
    // Lists of converted objects or old revisions come in pages of 2 to 4 MiB, or get status 429
    // without `limit`.
    {Pressure::high, 3, 4},
    // A namespace that is not small accepts only the updates that keep its workloads running or end
    // them.
    {Pressure::severe, 13, 16},
    // Small namespaces accept no new objects either. A user gets status 429 beyond 64 streams, 64
    // watches or 16 other requests; nodes and the control plane are exempt. The history and state
    // exports get status 429, and so do requests with a step that needs more than 512 KiB.
    {Pressure::critical, 7, 8},
    // Requests over 32 KiB get status 429.
    {Pressure::exhausted, 15, 16},
});

Pressure memory_pressure();

// How much of the limit is still available when `level` begins.
std::size_t memory_left_at(Pressure level);

}  // namespace skiff
