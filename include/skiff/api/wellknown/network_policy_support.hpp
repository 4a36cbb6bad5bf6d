// How a node reports that skiff leaves NetworkPolicies to a CNI plugin, which may ignore them.
#pragma once

namespace skiff::wellknown {

// A Node annotation, present only on such nodes.
inline constexpr const char* kNetworkPolicyByPlugin = "skiff.io/network-policy-by-plugin";

}  // namespace skiff::wellknown
