// Counts heap allocations. Everything runs on one thread, in virtual time, with seeded randomness.
#pragma once

#include <cstddef>
#include <functional>
#include <string>
#include <vector>

namespace skiff::allocations {

// The mean for one execution of an operation.
struct Cost {
  std::string operation;
  double allocations = 0;
  double bytes = 0;
};
using Costs = std::vector<Cost>;

// Calls `prepare` with a serial number, and counts only what the function that it returns
// allocates. The first executions fill caches and are not counted.
Cost measure(std::string operation, const std::function<std::function<void()>(int)>& prepare);

// OpenSSL's allocations change with its security updates. Call before its first use.
void exclude_openssl();

void measure_api(Costs& costs);
void measure_http(Costs& costs);

}  // namespace skiff::allocations
