// Builds the statuses of Gateway API objects from their evaluation and the nodes' ports. Pure.
#pragma once

#include <span>

#include "config/gateway.hpp"
#include "skiff/features/ingress/proxy_ports.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::ingress {

// The entry of the node's port that serves `number`, which --ingress-ports may have replaced.
std::optional<ProxyPort> find_proxy_port(corev1::Node node, std::uint16_t number);

// Replaces the condition of the same type if it is true.
void override_true_condition(Conditions& conditions, Condition replacement);

// Corrects the conditions of listeners whose port no ready node has opened.
void apply_proxy_ports(GatewayResult& result, std::span<const Ptr<corev1::Node>> nodes);

// `now` is the time of any transition. These keep what other controllers have written.
Document<gatewayv1::GatewayClassStatus> class_status(gatewayv1::GatewayClass object, WallTime now);
// Without the fields that a ListenerSet lacks.
Document<gatewayv1::GatewayStatus> listeners_status(ListenerOwner owner,
                                                    const GatewayResult& result, WallTime now);
Document<gatewayv1::RouteStatus> route_status(GatewayRoute route,
                                              std::span<const ParentResult> results, WallTime now);
Document<gatewayv1::PolicyStatus> policy_status(gatewayv1::BackendTLSPolicy policy,
                                                std::span<const ParentResult> results,
                                                WallTime now);

}  // namespace skiff::ingress
