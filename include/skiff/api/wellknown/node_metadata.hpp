// Metadata of a Node that others can rely on, because NodeRestriction admission limits it. A node
// can write any other label or annotation of skiff's, so these say something only about that node.
#pragma once

#include "skiff/api/views/core.hpp"

namespace skiff::wellknown {

// An annotation: the node's public key, in base64. A node cannot take another's.
inline constexpr const char* kWireGuardKey = "skiff.io/wireguard-key";

// The labels by which k3s' ServiceLB selects nodes. They also decide what other nodes serve, so a
// node can set them only when it registers, like its taints.
inline constexpr const char* kBalancerEnabled = "svccontroller.k3s.cattle.io/enablelb";
inline constexpr const char* kBalancerPool = "svccontroller.k3s.cattle.io/lbpool";
inline bool is_balancer_label(std::string_view name) {
  return name == kBalancerEnabled || name == kBalancerPool;
}

// An agent cannot give itself this label.
inline bool is_server_node(api::corev1::Node node) {
  return node.labels().contains("node-role.kubernetes.io/control-plane");
}

}  // namespace skiff::wellknown
