// Renders simulation results as text and as HTML with charts. Pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "scenario.hpp"

namespace skiff::simulated {

struct SimSample {
  Duration at{};
  std::int64_t running = 0;      // ready pods
  std::int64_t starting = 0;     // on a ready node, but not ready
  std::int64_t unreachable = 0;  // on a node that is not ready
  std::int64_t pending = 0;      // without a node
  std::int64_t succeeded = 0;
  std::int64_t failed = 0;
  std::int64_t ready_nodes = 0;
  double cpu = 0;  // pod requests as a fraction of ready nodes' allocatable resources
  double memory = 0;
};

struct SimWarning {
  std::string reason;   // of a Warning event
  std::string message;  // of the latest
  std::int64_t count = 0;
};

struct SimReport {
  std::string name;  // of the file
  SimScenario scenario;
  std::vector<SimSample> samples;
  std::vector<SimWarning> warnings;  // the most frequent first
  std::string checksum;              // checksum of all pod placements; deterministic per seed
  double seconds = 0;                // elapsed time
};

std::string as_text(const SimReport& report);
// Returns a self-contained HTML page.
std::string as_html(const SimReport& report);

}  // namespace skiff::simulated
