// Autonomous nodes restart their pods without the API server, so the control plane must not replace
// those pods while the node is unreachable. See docs/decisions/0031-unattended-nodes.md.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::wellknown {

inline constexpr const char* kAutonomousNode = "skiff.io/autonomous";

// Returns true if a Node has the annotation `skiff.io/autonomous: "true"`.
bool is_autonomous(const api::Value& node);

}  // namespace skiff::wellknown
