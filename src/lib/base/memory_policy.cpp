#include "skiff/lib/base/memory_policy.hpp"

#include <algorithm>

namespace skiff {
namespace {

constexpr std::size_t left_at(const PressureLevel& level, std::size_t limit) {
  return limit / level.denominator * (level.denominator - level.numerator);
}

constexpr std::size_t left_at(Pressure pressure, std::size_t limit) {
  for (const PressureLevel& level : kPressureLevels) {
    if (level.pressure == pressure) return left_at(level, limit);
  }
  return limit;
}

constexpr const MemoryShare& row_of(Use use) {
  return kMemoryShares.at(static_cast<std::size_t>(use));
}

// The checks of the tables, for a limit that every share divides.
constexpr std::size_t kWhole = std::size_t{1} << 20U;
constexpr std::size_t kLeftAtHigh = left_at(Pressure::high, kWhole);

constexpr std::size_t sum_of(MemoryPool pool) {
  std::size_t sum = 0;
  for (const MemoryShare& row : kMemoryShares) {
    if (row.pool == pool) sum += kWhole / row.share;
  }
  return sum;
}

constexpr bool is_valid(const MemoryShare& row) {
  return &row_of(row.use) == &row && row.borrows <= row.share &&
         kWhole / row.borrows <= kLeftAtHigh;
}

static_assert(std::ranges::all_of(kMemoryShares, is_valid),
              "a row is out of order, or could alone use up what Pressure::high leaves");
static_assert(sum_of(MemoryPool::process) <= kWhole);
static_assert(sum_of(MemoryPool::userspace_proxy) <= kWhole / row_of(Use::service_rules).share);
static_assert(sum_of(MemoryPool::objects) < kWhole - kLeftAtHigh);
static_assert(sum_of(MemoryPool::files) <= kLeftAtHigh);

}  // namespace

Pressure memory_pressure() {
  const std::size_t limit = MemoryMonitor::limit(), available = MemoryMonitor::available();
  Pressure reached = Pressure::normal;
  for (const PressureLevel& level : kPressureLevels) {
    if (available >= left_at(level, limit)) break;
    reached = level.pressure;
  }
  return reached;
}

std::size_t memory_left_at(Pressure level) { return left_at(level, MemoryMonitor::limit()); }

std::size_t memory_share(Use use) {
  const MemoryShare& row = row_of(use);
  const bool borrows = row.borrows != row.share && memory_pressure() < Pressure::critical;
  // What is outside the process does not have to fit into another server's.
  const std::size_t limit =
      row.pool == MemoryPool::files ? MemoryMonitor::own_limit() : MemoryMonitor::limit();
  const std::size_t bytes = limit / (borrows ? row.borrows : row.share);
  if ((bytes >> 20U) >= row.max_mib) return row.max_mib << 20U;
  return std::max(bytes, row.min_mib << 20U);
}

}  // namespace skiff
