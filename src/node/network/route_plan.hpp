// Computes the desired routes to other nodes' pod CIDRs. Pure functions.
#pragma once

#include <map>
#include <span>
#include <string>
#include <vector>

#include "skiff/api/views/core.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/wireguard.hpp"
#include "skiff/node/network/routes.hpp"

namespace skiff::network {

// A pod CIDR of another node.
struct Peer {
  std::string name;
  netlink::Prefix range;                       // without host bits
  std::vector<netlink::IpAddress> addresses;   // the node's; those of the range's family first
  netlink::MacAddress mac{};                   // of the node's end of the tunnel
  std::optional<netlink::WireGuard::Key> key;  // public
};

// Returns the other nodes' routable pod CIDRs, sorted by node name. Omits CIDRs that overlap this
// node's or an earlier node's, or that exceed the cluster CIDR.
std::vector<Peer> peers_of(std::span<const api::Ptr<api::corev1::Node>> nodes,
                           const RouteOptions& options);

// This node's own ranges; empty until its Node has one.
netlink::Ranges local_cidrs(std::span<const api::Ptr<api::corev1::Node>> nodes,
                            const RouteOptions& options);
// The MAC address of a node's tunnel link, derived from its first pod CIDR.
netlink::MacAddress tunnel_mac(const netlink::Prefix& range);

// The kernel's current network state.
struct KernelState {
  std::vector<netlink::Link> links;
  std::vector<netlink::LinkAddress> addresses;
  std::vector<netlink::RouteEntry> routes;
};

struct RouteChanges {
  std::vector<netlink::RouteEntry> remove, add;  // in this order
  std::vector<std::string> unreachable;          // nodes: not on-link, and no tunnel
  std::vector<netlink::Prefix> tunnelled;        // ranges behind the tunnel
  std::vector<netlink::IpAddress> endpoints;     // of the tunnel, one for each of those
  bool operator==(const RouteChanges&) const = default;
};

// This node's link names and pod CIDRs.
struct LocalNode {
  std::string bridge;
  std::string tunnel;
  netlink::Ranges ranges;
  Underlay underlay{};
};

// The value of kOtherAddressesAnnotation: the addresses of the node IP's family on other links.
std::string other_addresses(const KernelState& kernel, const netlink::IpAddress& node_ip);

// CIDRs that have a foreign route are left alone.
RouteChanges plan_routes(std::span<const Peer> peers, const KernelState& kernel,
                         const LocalNode& local);

using WireGuardPeers = std::map<netlink::WireGuard::Key, netlink::WireGuard::Peer>;

// Returns the peers that have published a key.
WireGuardPeers wireguard_peers(std::span<const Peer> peers);
// Plans one route per IP family, of the cluster CIDR to the WireGuard link.
RouteChanges plan_wireguard_routes(const netlink::Ranges& cluster, int link,
                                   const KernelState& kernel, const LocalNode& local);

}  // namespace skiff::network
