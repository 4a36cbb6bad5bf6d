// Nodes that run upstream's kubelet instead of skiff. They have no Ingress proxy, DNS server or
// NetworkPolicy enforcement of their own. See docs/internals/node.md.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/views/core.hpp"

namespace skiff::wellknown {

// In the kubelet version of every node that skiff runs.
inline constexpr std::string_view kSkiffVersionMark = "+skiff";

// The port of cluster DNS on cluster_dns_addresses(). It is privileged, so that no ordinary user
// can answer queries while skiff is stopped.
inline constexpr std::uint16_t kClusterDnsHostPort = 753;

// False until a kubelet has reported the node's status, and for virtual nodes.
bool runs_upstream_kubelet(api::corev1::Node node);

// The addresses at which `node` serves cluster DNS while any node runs upstream's kubelet: the
// internal IPs of a skiff server, and none for other nodes.
std::vector<std::string> cluster_dns_addresses(api::corev1::Node node);

}  // namespace skiff::wellknown
