// Simulated nodes have no machine: the server reports their status in place of a kubelet.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::wellknown {

inline constexpr const char* kSimulatedNode = "skiff.io/simulated";

// Returns true if a Node has `skiff.io/simulated: "true"` or, for compatibility with kwok
// manifests, kwok's annotation. With any other value the node is not simulated and its heartbeats
// stop.
bool is_simulated(const api::Value& node);

}  // namespace skiff::wellknown
