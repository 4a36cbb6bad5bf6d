// The filter for frames from pods: the bridge-family nftables table "skiff-guard". Pure.
//
// NetworkPolicies match by address and apply to routed packets. So a pod may send only untagged IP
// packets from its own addresses to its gateway, and the ARP and neighbor discovery messages that
// this needs. The exceptions are kMulticastGroup and RoutedRange. Everything else is dropped.
#pragma once

#include <string>
#include <vector>

#include "route_plan.hpp"
#include "skiff/lib/linux/nft_intervals.hpp"

namespace skiff::network {

// A pod's host-side veth and its allowed source addresses. The first determines its MAC address.
struct Port {
  std::string name;
  std::vector<netlink::IpAddress> addresses;
};

// UDP multicast and broadcast are bridged between the ports in this link group. A new link is not
// in it, and the kernel keeps the membership while the table is rebuilt.
inline constexpr std::uint32_t kMulticastGroup = 0x736b;

// Further source addresses of a pod, because the host routes them to it.
struct RoutedRange {
  std::string port;
  bool v6 = false;
  nft::Interval addresses;
  bool operator==(const RoutedRange&) const = default;
};
// The destinations of the routes via these pods, without `reserved`, the host's addresses, and what
// a preferred route covers.
std::vector<RoutedRange> routed_ranges(const KernelState& kernel, const std::vector<Port>& ports,
                                       std::vector<Prefix> reserved);

// Replaces the table.
nft::Batch anti_spoofing_table(const std::vector<Port>& ports,
                               const std::vector<RoutedRange>& routed);
nft::Batch replace_routed_ranges(const std::vector<RoutedRange>& routed);
nft::Batch allow_port(const Port& port);
nft::Batch remove_port(const Port& port);

}  // namespace skiff::network
