// Names that the built-in load balancer shares with those of cloud providers.
#pragma once

namespace skiff::wellknown {

// Keeps a Service until its load balancer is removed (KEP-980).
inline constexpr const char* kLoadBalancerFinalizer = "service.kubernetes.io/load-balancer-cleanup";

}  // namespace skiff::wellknown
