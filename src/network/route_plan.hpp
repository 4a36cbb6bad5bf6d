// Computes the desired routes to other nodes' pod CIDRs. Pure functions.
#pragma once

#include <span>
#include <string>
#include <vector>

#include <map>
#include "skiff/api/object.hpp"
#include "skiff/linux/netlink.hpp"
#include "skiff/linux/wireguard.hpp"
#include "skiff/network/routes.hpp"

namespace skiff::network {

// A range of pod addresses, and the node that has it.
struct Peer {
  std::string name;
  netlink::Prefix range;                       // its network's address
  std::vector<netlink::IpAddress> addresses;   // the node's; those of the range's family first
  netlink::MacAddress mac{};                   // of the node's end of the tunnel
  std::optional<netlink::WireGuard::Key> key;  // its public one
};

// The other nodes' ranges that can be routed to as far as their Nodes say, by name. Left out are
// ranges that overlap this node's, one of a node before, or reach beyond the cluster's.
std::vector<Peer> peers_of(std::span<const api::ObjectPtr> nodes, const RouteOptions& options);

// This node's own ranges; empty until its Node has one.
netlink::Ranges own_ranges(std::span<const api::ObjectPtr> nodes, const RouteOptions& options);
// The address of a node's end of the tunnel, from the first of its ranges.
netlink::MacAddress tunnel_mac(const netlink::Prefix& range);

// What the kernel has.
struct Surroundings {
  std::vector<netlink::Link> links;
  std::vector<netlink::LinkAddress> addresses;
  std::vector<netlink::RouteEntry> routes;
};

struct RouteWork {
  std::vector<netlink::RouteEntry> remove, add;  // in this order
  std::vector<std::string> far;  // nodes that there is no way to: on no link, and no tunnel
  std::vector<netlink::Prefix> tunnelled;  // ranges behind the tunnel
  bool operator==(const RouteWork&) const = default;
};

// How to get to this node's pods, and its tunnel if it has one.
struct Here {
  std::string bridge;
  std::string tunnel;
  netlink::Ranges ranges;
};

// CIDRs that have a foreign route are left alone.
RouteWork plan_routes(std::span<const Peer> peers, const Surroundings& now, const Here& here);

inline constexpr std::uint16_t kWireGuardPort = 51820;
using WireGuardPeers = std::map<netlink::WireGuard::Key, netlink::WireGuard::Peer>;

// Those that have a key.
WireGuardPeers wireguard_peers(std::span<const Peer> peers);
// One route for each family, of the cluster's whole range into the WireGuard link.
RouteWork plan_wireguard_routes(const netlink::Ranges& cluster, int link, const Surroundings& now,
                                const Here& here);

}  // namespace skiff::network
