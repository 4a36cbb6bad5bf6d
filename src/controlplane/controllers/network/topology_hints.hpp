// Topology Aware Routing (KEP-2433): assigns a Service's endpoints to zones in proportion to the
// zones' allocatable CPU. Pure.
#pragma once

#include <map>
#include <span>

#include "network/endpoint_plan.hpp"

namespace skiff::controllers {

// Whether the Service's topology-mode annotation is "Auto". It overrides spec.trafficDistribution.
bool uses_topology_mode(corev1::Service service);

// Returns the allocatable millicores of the ready worker nodes by zone. Empty if one of them lacks
// a zone or CPU.
std::map<std::string, std::int64_t> cpu_by_zone(std::span<const Ptr<corev1::Node>> nodes);

// Replaces the endpoints' hints. If no safe assignment exists, an IP family gets none, and the
// reason is returned; otherwise "".
std::string assign_zone_hints(std::vector<EndpointGroup>& groups,
                              const std::map<std::string, std::int64_t>& cpu);

}  // namespace skiff::controllers
