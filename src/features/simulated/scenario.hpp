// Loads a scenario file for `skiff sim` (docs/guides/simulated-nodes.md). Blocks.
#pragma once

#include <string>
#include <vector>

#include "skiff/features/simulated/nodes.hpp"

namespace skiff::simulated {

struct SimEvent {
  enum class Kind : std::uint8_t { apply, node_failure, node_recovery, restart };
  Duration at{};
  Kind kind = Kind::apply;
  std::string manifest;            // apply: YAML
  std::vector<std::string> nodes;  // node_failure, node_recovery
  std::string text;                // human-readable description
};

struct SimScenario {
  std::int64_t nodes = 10;
  std::uint64_t seed = 1;
  Duration duration = std::chrono::minutes(10);
  std::vector<simulated::Rule> pods;
  std::vector<SimEvent> events;  // by time
};

// Manifest paths are relative to the file.
Result<SimScenario> read_scenario(const std::string& path);

}  // namespace skiff::simulated
