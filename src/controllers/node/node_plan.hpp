// The pure part of node lifecycle and taint-based eviction.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "objects.hpp"

namespace skiff::controllers {

inline constexpr const char* kPodsByNode = "spec.nodeName";  // index of the pods informer
std::vector<std::string> node_of_pod(const api::Object& pod);

inline constexpr const char* kNotReady = "node.kubernetes.io/not-ready";
inline constexpr const char* kUnreachable = "node.kubernetes.io/unreachable";
inline constexpr const char* kOutOfService = "node.kubernetes.io/out-of-service";

// Returns "True", "False" or "Unknown"; "" if the node never reported.
std::string node_readiness(const Value& node);

// Returns the status of an unresponsive node, with its conditions set to Unknown. Unchanged if they
// already are.
Value unknown_status(const Value& node, WallTime now);

// Returns spec.taints reconciled with the node's conditions and spec.unschedulable (KEP-382). With
// `evict`, adds the NoExecute taint if the node is not ready. An existing one stays while its cause
// persists.
Value node_taints(const Value& node, bool evict, WallTime now);
// Whether the node should have a NoExecute taint and lacks it.
bool wants_eviction_taint(const Value& node);

// The disruption state of a zone.
enum class ZoneState : std::uint8_t { normal, partial, full };
ZoneState zone_state(std::size_t ready, std::size_t not_ready);

struct Eviction {
  bool never = false;
  Duration after{};  // counted from when the pod met the taints
};
// When a pod has to leave a node with these taints; nothing without a NoExecute taint.
std::optional<Eviction> plan_eviction(const Value& pod, const Value& taints);

// status of a pod with the condition that tells why it is disrupted (KEP-3329).
Value disrupted_status(const Value& pod, std::string_view reason, std::string_view message,
                       bool failed, WallTime now);

}  // namespace skiff::controllers
