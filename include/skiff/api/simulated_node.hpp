// Simulated nodes have no machine: the server reports their status in place of a kubelet.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::api {

inline constexpr const char* kSimulatedNode = "skiff.io/simulated";

// Returns true if a Node has `skiff.io/simulated: "true"` or, for compatibility with kwok
// manifests, kwok's annotation. With any other value the node is not simulated and its heartbeats
// stop.
inline bool is_simulated(const Value& node) {
  const Value& annotations = node["metadata"]["annotations"];
  return annotations[kSimulatedNode].as_string() == "true" ||
         annotations["kwok.x-k8s.io/node"].as_string() == "fake";
}

}  // namespace skiff::api
