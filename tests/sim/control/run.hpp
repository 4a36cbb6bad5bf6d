// One run of the cluster simulation: docs/internals/simulation.md.
#pragma once

#include <string>

#include "skiff/program/membership/certificates.hpp"

namespace skiff::sim {

struct RunOptions {
  std::uint64_t seed = 1;
  std::uint64_t changes = 40;
  std::int64_t heap_slack = 0;  // blocks that a process may keep in bounded caches
  bool year = false;
  bool trace = false;
  std::string directory;  // holds a copy of the identity's directory
  membership::Identity identity;
};

struct RunResult {
  std::uint64_t hash = 0;  // of the sequence of changes in the store
  std::int64_t writes = 0;
  std::int64_t faults = 0;
  Duration length{};
};

// Ends the process with a report on standard output if an invariant is violated. Call once per
// process: nothing is freed.
RunResult run_seed(const RunOptions& options);

}  // namespace skiff::sim
