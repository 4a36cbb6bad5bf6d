// The MTUs of pods and tunnels, in bytes.
#pragma once

#include "route_plan.hpp"
#include "skiff/node/network/underlay.hpp"

namespace skiff::network {

// The MTU of the pods' interfaces and of the WireGuard link. `ipv6`: they carry IPv6, which needs
// 1280 bytes even if the encapsulated packets must then be fragmented. Pure.
std::uint32_t pod_mtu(const Underlay& underlay, const KernelState& kernel, bool ipv6);

// The MTU of the VXLAN link: what fits the path to each of `endpoints`. Sends no packets. Blocks.
std::uint32_t vxlan_mtu(const Underlay& underlay, std::span<const netlink::IpAddress> endpoints,
                        bool ipv6);

}  // namespace skiff::network
