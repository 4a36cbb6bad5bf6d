#include "mtu.hpp"

#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>
#include <boost/asio/ip/udp.hpp>

#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::network {
namespace {

constexpr std::uint32_t kEthernetMtu = 1500, kMinIpv4Mtu = 576, kMinIpv6Mtu = 1280;
constexpr std::uint32_t kWireGuardOverhead = 80;  // over IPv6

// The IP, UDP, VXLAN and Ethernet headers.
std::uint32_t vxlan_overhead(const netlink::IpAddress& outer) { return outer.v6 ? 70 : 50; }

std::uint32_t inner_mtu(std::uint32_t outer, std::uint32_t overhead, bool ipv6) {
  return std::max(outer, (ipv6 ? kMinIpv6Mtu : kMinIpv4Mtu) + overhead) - overhead;
}

const netlink::Link* usable_link(const KernelState& kernel, int index) {
  const auto link = std::ranges::find(kernel.links, index, &netlink::Link::index);
  if (link == kernel.links.end() || link->mtu < kMinIpv4Mtu) return nullptr;
  return &*link;
}

// Null if the address is on lo or on skiff's bridge, which lead to no other node.
const netlink::Link* link_with_address(const KernelState& kernel, const netlink::IpAddress& ip) {
  for (const netlink::LinkAddress& a : kernel.addresses) {
    const netlink::Link* link = a.prefix.address == ip ? usable_link(kernel, a.link) : nullptr;
    if (link != nullptr && link->index != 1 && !is_cluster_link(link->name)) return link;
  }
  return nullptr;
}

const netlink::Link* default_route_link(const KernelState& kernel) {
  for (const netlink::RouteEntry& route : kernel.routes) {
    const netlink::Link* link = route.destination ? nullptr : usable_link(kernel, route.interface);
    if (link != nullptr) return link;
  }
  return nullptr;
}

// Asks the kernel, because VPNs keep their routes in tables of their own.
std::optional<std::uint32_t> path_mtu(const netlink::IpAddress& address) {
  constexpr std::uint16_t kDiscardPort = 9;
  const asio::ip::udp::endpoint to(asio::ip::make_address(address.to_string()), kDiscardPort);
  const UniqueFd fd(::socket(to.protocol().family(), SOCK_DGRAM | SOCK_CLOEXEC, 0));
  if (!fd || ::connect(fd.get(), to.data(), static_cast<socklen_t>(to.size())) != 0) return {};
  std::uint32_t mtu = 0;
  socklen_t size = sizeof mtu;
  const int failed = address.v6 ? ::getsockopt(fd.get(), IPPROTO_IPV6, IPV6_MTU, &mtu, &size)
                                : ::getsockopt(fd.get(), IPPROTO_IP, IP_MTU, &mtu, &size);
  if (failed != 0) return {};
  return mtu;
}

}  // namespace

std::uint32_t pod_mtu(const Underlay& underlay, const KernelState& kernel, bool ipv6) {
  const netlink::IpAddress node_ip = underlay.node_ip.value_or(netlink::IpAddress());
  const netlink::Link* link = link_with_address(kernel, node_ip);
  if (link == nullptr) link = default_route_link(kernel);
  std::uint32_t outer = link != nullptr ? link->mtu : kEthernetMtu;
  if (underlay.mtu != 0) outer = underlay.mtu;
  std::uint32_t overhead = 0;
  if (underlay.encapsulation == Encapsulation::wireguard) {
    overhead = kWireGuardOverhead;
  } else if (underlay.encapsulation == Encapsulation::vxlan || (link != nullptr && link->no_arp)) {
    overhead = vxlan_overhead(node_ip);
  }
  return inner_mtu(outer, overhead, ipv6);
}

std::uint32_t vxlan_mtu(const Underlay& underlay, std::span<const netlink::IpAddress> endpoints,
                        bool ipv6) {
  constexpr std::uint32_t kMaxMtu = 65'000;
  std::uint32_t smallest = kMaxMtu;
  for (const netlink::IpAddress& endpoint : endpoints) {
    const std::uint32_t outer =
        underlay.mtu != 0 ? underlay.mtu : path_mtu(endpoint).value_or(kEthernetMtu);
    smallest = std::min(smallest, inner_mtu(outer, vxlan_overhead(endpoint), ipv6));
  }
  return smallest;
}

}  // namespace skiff::network
