// The formats of the rules for simulated pods, and of scenarios.
#pragma once

#include "skiff/api/config_file.hpp"

namespace skiff::simulated {

inline constexpr const char* kRulesShape = R"(
pods: [{namespace: text, selector: text, starts: text, runs: text, exitCode: int, fails: text}]
)";

inline api::ConfigFormat rules_format() { return api::ConfigFormat::parse(kRulesShape); }

inline api::ConfigFormat scenario_format() {
  return api::ConfigFormat::parse(std::string(kRulesShape) + R"(
nodes: int
seed: int
lasts: text
manifests: [text]
events: [{at: text, apply: text, silent: [text], back: [text], restart: any}]
)");
}

}  // namespace skiff::simulated
