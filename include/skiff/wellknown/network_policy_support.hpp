// How a node reports that skiff leaves NetworkPolicies to a CNI plugin, which may ignore them.
#pragma once

namespace skiff::wellknown {

// A Node annotation, present only on such nodes.
inline constexpr const char* kNetworkPolicyByPlugin = "skiff.io/network-policy-by-plugin";
// A Node annotation of every node with --pod-network cni. Its plugin sees cluster DNS and the
// Ingress proxy as processes of the host, which no pod selector matches.
inline constexpr const char* kCniPodNetwork = "skiff.io/cni-pod-network";

}  // namespace skiff::wellknown
