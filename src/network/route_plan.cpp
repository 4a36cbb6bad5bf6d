#include "route_plan.hpp"

#include <algorithm>
#include <tuple>
#include "skiff/base/text.hpp"

namespace skiff::network {
namespace {

using api::Value;
using netlink::IpAddress;
using netlink::LinkAddress;
using netlink::Prefix;
using netlink::RouteEntry;

bool overlap(const Prefix& a, const Prefix& b) {
  return a.contains(b.address) || b.contains(a.address);
}

netlink::Ranges ranges_of(const api::Object& node) {
  netlink::Ranges out;
  for (const Value& text : node["spec"]["podCIDRs"].items()) {
    const auto range = Prefix::parse(text.as_string());
    if (range && out.of(range->address.v6) == nullptr) {
      out.list.push_back(netlink::network_of(*range));
    }
  }
  return out;
}

// Those of a family first.
std::vector<IpAddress> addresses_of(const api::Object& node, bool v6) {
  std::vector<IpAddress> out;
  for (const Value& a : node["status"]["addresses"].items()) {
    if (a["type"].as_string() != "InternalIP") continue;
    if (const auto address = IpAddress::parse(a["address"].as_string())) out.push_back(*address);
  }
  std::stable_partition(out.begin(), out.end(), [&](const IpAddress& a) { return a.v6 == v6; });
  return out;
}

// The link whose network the address is in; of several, that with the narrowest.
std::optional<int> link_to(const IpAddress& address, const KernelState& now,
                           const std::string& bridge) {
  const LinkAddress* best = nullptr;
  for (const LinkAddress& a : now.addresses) {
    const auto link = std::find_if(now.links.begin(), now.links.end(),
                                   [&](const netlink::Link& l) { return l.index == a.link; });
    if (link == now.links.end() || !link->up || link->name == bridge) continue;
    if (a.prefix.address.loopback()) continue;
    if (!a.prefix.contains(address)) continue;
    if (a.prefix.address == address) return std::nullopt;  // that is this machine
    if (best == nullptr || a.prefix.length > best->prefix.length) best = &a;
  }
  if (best == nullptr) return std::nullopt;
  return best->link;
}

bool holds(const KernelState& now, const IpAddress& address) {
  return std::any_of(now.addresses.begin(), now.addresses.end(),
                     [&](const LinkAddress& a) { return a.prefix.address == address; });
}

// Whether this machine has an address of the family that others may know.
bool reaches_out(const KernelState& now, bool v6) {
  return std::ranges::any_of(now.addresses, [&](const LinkAddress& a) {
    const IpAddress& ip = a.prefix.address;
    const bool link_local = ip.v6 && ip.bytes[0] == 0xfe && (ip.bytes[1] & 0xc0U) == 0x80;
    return ip.v6 == v6 && !ip.loopback() && !link_local;
  });
}

// Returns the peer's on-link address and its interface. A gateway must have the route's IP family.
std::optional<std::pair<IpAddress, int>> neighbour(const Peer& peer, const KernelState& now,
                                                   const LocalNode& here) {
  for (const IpAddress& address : peer.addresses) {
    if (address.v6 != peer.range.address.v6) continue;
    if (const auto link = link_to(address, now, here.bridge)) return std::pair(address, *link);
  }
  return std::nullopt;
}

// Into the tunnel, as long as the address is another machine's. Packets of one family may travel in
// those of the other.
std::optional<RouteEntry> tunnel_to(const Peer& peer, const KernelState& now,
                                    const LocalNode& here) {
  const auto link = std::find_if(now.links.begin(), now.links.end(), [&](const netlink::Link& l) {
    return l.name == here.tunnel && l.up;
  });
  const Prefix* own = here.ranges.of(peer.range.address.v6);
  if (link == now.links.end() || own == nullptr) return std::nullopt;
  // Host traffic uses the bridge address as its source, so that replies return through the tunnel.
  // That address appears shortly after startup.
  const IpAddress source = netlink::nth_address(*own, 1);
  if (!holds(now, source)) return std::nullopt;
  for (const IpAddress& address : peer.addresses) {
    const bool here_too = holds(now, address) || here.ranges.contains(address);
    if (address.loopback() || here_too || !reaches_out(now, address.v6)) continue;
    RouteEntry route;
    route.gateway = peer.range.address;
    route.interface = link->index;
    route.tunnel = address;
    route.source = source;
    return route;
  }
  return std::nullopt;
}

bool same_route(const RouteEntry& a, const RouteEntry& b) {
  return a.destination == b.destination && a.gateway == b.gateway && a.interface == b.interface &&
         a.tunnel == b.tunnel && a.source == b.source;
}

bool has(const std::vector<RouteEntry>& list, const RouteEntry& route) {
  return std::any_of(list.begin(), list.end(),
                     [&](const RouteEntry& r) { return same_route(r, route); });
}

void compare(const std::vector<RouteEntry>& wanted, const KernelState& now, RouteChanges& work) {
  std::vector<RouteEntry> ours;
  for (const RouteEntry& r : now.routes) {
    if (r.protocol == kRouteProtocol) ours.push_back(r);
  }
  for (const RouteEntry& r : ours) {
    if (!has(wanted, r)) work.remove.push_back(r);
  }
  for (const RouteEntry& r : wanted) {
    if (!has(ours, r)) work.add.push_back(r);
  }
}

std::optional<netlink::WireGuard::Key> key_of(const api::Object& node) {
  netlink::WireGuard::Key key{};
  const auto bytes = base64_decode(node.annotations()[kKeyAnnotation].as_string());
  if (!bytes || bytes->size() != key.size()) return std::nullopt;
  std::memcpy(key.data(), bytes->data(), key.size());
  return key;
}

}  // namespace

std::vector<Peer> peers_of(std::span<const api::ObjectPtr> nodes, const RouteOptions& options) {
  std::vector<Prefix> seen = local_cidrs(nodes, options).list;
  const auto outside = [&](const Prefix& range) {
    if (options.cluster_cidr.empty()) return false;
    const Prefix* cluster = options.cluster_cidr.of(range.address.v6);
    return cluster == nullptr || !cluster->contains(range.address) ||
           range.length < cluster->length;
  };
  std::vector<Peer> peers;
  for (const api::ObjectPtr& node : nodes) {
    if (node->name() == options.node_name) continue;
    const netlink::Ranges ranges = ranges_of(*node);
    for (const Prefix& range : ranges.list) {
      std::vector<IpAddress> addresses = addresses_of(*node, range.address.v6);
      const bool taken =
          std::ranges::any_of(seen, [&](const Prefix& other) { return overlap(other, range); });
      if (addresses.empty() || outside(range) || taken) continue;
      seen.push_back(range);
      peers.push_back({node->name(), range, std::move(addresses), tunnel_mac(ranges.list.front()),
                       key_of(*node)});
    }
  }
  std::ranges::stable_sort(peers, {}, &Peer::name);
  return peers;
}

netlink::Ranges local_cidrs(std::span<const api::ObjectPtr> nodes, const RouteOptions& options) {
  for (const api::ObjectPtr& node : nodes) {
    if (node->name() == options.node_name) return ranges_of(*node);
  }
  return {};
}

netlink::MacAddress tunnel_mac(const Prefix& range) {
  const auto& b = range.address.bytes;
  if (!range.address.v6) return {0x0a, 0x59, b[0], b[1], b[2], b[3]};
  // Use the bytes of the /64 prefix that differ between nodes.
  return {0x0a, 0x5b, b[4], b[5], b[6], b[7]};
}

RouteChanges plan_routes(std::span<const Peer> peers, const KernelState& now,
                         const LocalNode& here) {
  RouteChanges work;
  std::vector<RouteEntry> wanted;
  const auto routed_by_others = [&](const Prefix& range) {
    return std::any_of(now.routes.begin(), now.routes.end(), [&](const RouteEntry& r) {
      return r.destination == range && r.protocol != kRouteProtocol;
    });
  };
  for (const Peer& peer : peers) {
    if (routed_by_others(peer.range)) continue;
    RouteEntry route;
    if (const auto beside = neighbour(peer, now, here)) {
      std::tie(route.gateway, route.interface) = *beside;
    } else if (const auto tunnel = tunnel_to(peer, now, here)) {
      route = *tunnel;
      work.tunnelled.push_back(peer.range);
    } else {
      if (work.far.empty() || work.far.back() != peer.name) work.far.push_back(peer.name);
      continue;
    }
    route.destination = peer.range;
    route.protocol = kRouteProtocol;
    wanted.push_back(route);
  }
  compare(wanted, now, work);
  return work;
}

WireGuardPeers wireguard_peers(std::span<const Peer> peers) {
  constexpr std::uint16_t kKeepalive = 25;  // seconds: a NAT in between keeps the way back open
  WireGuardPeers out;
  for (const Peer& peer : peers) {
    if (!peer.key) continue;
    const netlink::WireGuard::Peer first{peer.addresses.front(), kWireGuardPort, {}, kKeepalive};
    out.try_emplace(*peer.key, first).first->second.ranges.push_back(peer.range);
  }
  return out;
}

RouteChanges plan_wireguard_routes(const netlink::Ranges& cluster, int link, const KernelState& now,
                                   const LocalNode& here) {
  std::vector<RouteEntry> wanted;
  for (const Prefix& range : cluster.list) {
    const Prefix* own = here.ranges.of(range.address.v6);
    // Leaves no addresses for other nodes.
    if (own != nullptr && own->length <= range.length) continue;
    RouteEntry route;
    route.destination = netlink::network_of(range);
    route.interface = link;
    route.protocol = kRouteProtocol;
    // Policies on other nodes know this one by its bridge's address.
    if (own != nullptr && holds(now, netlink::nth_address(*own, 1)))
      route.source = netlink::nth_address(*own, 1);
    wanted.push_back(route);
  }
  RouteChanges work;
  compare(wanted, now, work);
  // Adding replaces: between a removal and an addition packets would take the default route.
  std::erase_if(work.remove, [&](const RouteEntry& r) {
    return std::ranges::count(wanted, r.destination, &RouteEntry::destination) > 0;
  });
  return work;
}

}  // namespace skiff::network
