// Pod phases, sidecars and QoS classes ("Pod Lifecycle", "Pod Quality of Service Classes"). The
// functions are pure.
#pragma once

#include <string_view>

#include "skiff/api/value.hpp"

namespace skiff::api {

// Succeeded or Failed: the pod never runs again and holds no resources.
bool is_terminal_phase(std::string_view phase);
bool is_pod_terminal(const Value& pod);

// Whether an entry of spec.initContainers keeps running beside the main containers (KEP-753).
bool is_sidecar(const Value& init_container);

// "Guaranteed", "Burstable" or "BestEffort", computed from the spec. Pod-level resources (KEP-2837)
// take precedence over the containers'.
std::string_view qos_class(const Value& pod);

}  // namespace skiff::api
