// Pod phases, sidecars and QoS classes ("Pod Lifecycle", "Pod Quality of Service Classes"). The
// functions are pure.
#pragma once

#include <string_view>

#include "skiff/api/views/core.hpp"

namespace skiff::api {

// Succeeded or Failed: the pod never runs again and holds no resources.
bool is_terminal_phase(std::string_view phase);
bool is_pod_terminal(const Value& pod);
inline bool is_pod_terminal(corev1::Pod pod) { return is_pod_terminal(pod.json()); }

// Whether an entry of spec.initContainers keeps running beside the main containers (KEP-753).
bool is_sidecar(const Value& init_container);
inline bool is_sidecar(corev1::Container container) { return is_sidecar(container.json()); }

// "Guaranteed", "Burstable" or "BestEffort", computed from the spec. Pod-level resources (KEP-2837)
// take precedence over the containers'.
std::string_view qos_class(const Value& pod);
inline std::string_view qos_class(corev1::Pod pod) { return qos_class(pod.json()); }

}  // namespace skiff::api
