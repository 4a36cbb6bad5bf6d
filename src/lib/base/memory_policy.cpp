#include "skiff/lib/base/memory_policy.hpp"

namespace skiff {
namespace {

std::size_t left_at(const PressureLevel& level, std::size_t limit) {
  return limit / level.denominator * (level.denominator - level.numerator);
}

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

std::size_t memory_left_at(Pressure level) {
  const std::size_t limit = MemoryMonitor::limit();
  for (const PressureLevel& row : kPressureLevels) {
    if (row.pressure == level) return left_at(row, limit);
  }
  return limit;
}

}  // namespace skiff
