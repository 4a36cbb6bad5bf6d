// Prints the mean heap allocations of the main operations. The figures are repeatable, but depend
// on the compiler and its libraries.
#include <fmt/format.h>

#include "allocations/counter.hpp"
#include "skiff/lib/base/log.hpp"

int main() {
  using namespace skiff::allocations;
  exclude_openssl();
  skiff::log::set_level(skiff::log::Level::error);
  Costs costs;
  measure_api(costs);
  measure_http(costs);
  fmt::print("{:<36} {:>12} {:>10}\n", "operation", "allocations", "bytes");
  for (const Cost& cost : costs) {
    fmt::print("{:<36} {:>12.1f} {:>10.0f}\n", cost.operation, cost.allocations, cost.bytes);
  }
}
