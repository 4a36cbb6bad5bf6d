// The pure part of node lifecycle and taint-based eviction.
#pragma once

#include <optional>
#include <string>

#include "objects.hpp"

namespace skiff::controllers {

inline constexpr const char* kNotReady = "node.kubernetes.io/not-ready";
inline constexpr const char* kUnreachable = "node.kubernetes.io/unreachable";
inline constexpr const char* kOutOfService = "node.kubernetes.io/out-of-service";

// Returns "True", "False" or "Unknown"; "" if the node never reported.
const api::String& node_readiness(corev1::Node node);

// Returns the status of an unresponsive node, with its conditions set to Unknown. Unchanged if they
// already are.
Document<corev1::NodeStatus> unknown_status(corev1::Node node, WallTime now);

// Returns the node's spec with the taints that follow from its conditions and spec.unschedulable
// (KEP-382). With `evict`, adds the NoExecute taint if the node is not ready. An existing one stays
// while its cause persists.
Document<corev1::NodeSpec> tainted_spec(corev1::Node node, bool evict, WallTime now);
// Removes the NoExecute taints that tainted_spec() adds.
void remove_eviction_taints(Document<corev1::NodeSpec>& spec);
// Whether the node should have a NoExecute taint and has neither of the two.
bool wants_eviction_taint(corev1::Node node);

// The disruption state of a zone.
enum class ZoneState : std::uint8_t { normal, partial, full };
ZoneState zone_state(std::size_t ready, std::size_t not_ready);

// How long a pod may stay on a node with these taints; nullopt for no limit.
std::optional<Duration> eviction_delay(corev1::Pod pod, ListView<corev1::Taint> taints);

}  // namespace skiff::controllers
