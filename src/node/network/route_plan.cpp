#include "route_plan.hpp"

#include <algorithm>
#include <tuple>

#include "skiff/api/wellknown/node_metadata.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::network {
namespace {

using api::corev1::Node;
using netlink::IpAddress;
using netlink::LinkAddress;
using netlink::Prefix;
using netlink::RouteEntry;

bool overlap(const Prefix& a, const Prefix& b) {
  return a.contains(b.address) || b.contains(a.address);
}

netlink::Ranges pod_cidrs_of(Node node) {
  netlink::Ranges out;
  for (const auto& text : node.spec().pod_cidrs()) {
    const auto range = Prefix::parse(text);
    if (range && out.of(range->address.v6) == nullptr) {
      out.list.push_back(network_of(*range));
    }
  }
  return out;
}

std::vector<IpAddress> addresses_of_type(Node node, std::string_view type) {
  std::vector<IpAddress> out;
  for (const auto entry : node.status().addresses()) {
    if (entry.type() != type) continue;
    if (const auto address = IpAddress::parse(entry.address())) out.push_back(*address);
  }
  return out;
}

// Returns the one of the node's other addresses that is among `server_addresses`.
std::optional<IpAddress> joined_address(Node node, const std::vector<IpAddress>& server_addresses) {
  for (const auto text : split_nonempty(node.annotations()[kOtherAddressesAnnotation], ",")) {
    const auto address = IpAddress::parse(text);
    if (address && std::ranges::count(server_addresses, *address) > 0) return *address;
  }
  return std::nullopt;
}

// Those of the given IP family come first.
std::vector<IpAddress> peer_addresses(Node node, bool v6, const RouteOptions& options) {
  std::vector<IpAddress> out;
  if (options.external_ips) out = addresses_of_type(node, "ExternalIP");
  if (out.empty()) {
    if (const auto joined = joined_address(node, options.server_addresses)) return {*joined};
    out = addresses_of_type(node, "InternalIP");
  }
  std::stable_partition(out.begin(), out.end(), [&](const IpAddress& a) { return a.v6 == v6; });
  return out;
}

// Returns the link on which the address is a neighbor, by the longest prefix. A link without
// neighbors does not qualify: WireGuard and other VPNs drop packets for addresses that they do not
// know.
std::optional<int> link_to(const IpAddress& address, const KernelState& kernel,
                           const std::string& bridge) {
  const LinkAddress* best = nullptr;
  bool has_neighbors = false;
  for (const LinkAddress& a : kernel.addresses) {
    const auto link = std::ranges::find(kernel.links, a.link, &netlink::Link::index);
    if (link == kernel.links.end() || !link->up || link->name == bridge) continue;
    if (a.prefix.address.loopback()) continue;
    if (!a.prefix.contains(address)) continue;
    if (a.prefix.address == address) return std::nullopt;  // that is this machine
    if (best != nullptr && a.prefix.length <= best->prefix.length) continue;
    best = &a;
    has_neighbors = !link->no_arp;
  }
  if (!has_neighbors) return std::nullopt;
  return best->link;
}

bool is_routable(const IpAddress& ip) { return !ip.loopback() && !ip.v6_link_local(); }

// Whether this machine has a routable address of the IP family.
bool has_routable_address(const KernelState& kernel, bool v6) {
  return std::ranges::any_of(kernel.addresses, [&](const LinkAddress& a) {
    return a.prefix.address.v6 == v6 && is_routable(a.prefix.address);
  });
}

// Returns the index of the link that has the address, or 0.
int link_of(const KernelState& kernel, const IpAddress& address) {
  const auto found = std::ranges::find_if(
      kernel.addresses, [&](const LinkAddress& a) { return a.prefix.address == address; });
  return found == kernel.addresses.end() ? 0 : found->link;
}

bool has_address(const KernelState& kernel, const IpAddress& address) {
  return link_of(kernel, address) != 0;
}

// Whether the kernel sends from a node IP on `link`. It chooses the first IPv4 address, but any
// IPv6 address, such as a temporary one.
bool sends_from_node_ip(const KernelState& kernel, int link, bool v6, const IpAddress& node_ip) {
  if (link_of(kernel, node_ip) != link) return false;
  std::vector<IpAddress> choices;
  for (const LinkAddress& a : kernel.addresses) {
    const IpAddress& ip = a.prefix.address;
    if (a.link == link && ip.v6 == v6 && is_routable(ip)) choices.push_back(ip);
  }
  return choices.size() <= 1 || (!v6 && choices.front() == node_ip);
}

// Other nodes recognize this node by its node IP or its bridge's address.
std::optional<IpAddress> direct_source(const Peer& peer, int link, const KernelState& kernel,
                                       const LocalNode& local) {
  const Prefix* local_cidr = local.ranges.of(peer.range.address.v6);
  const std::optional<IpAddress>& node_ip = local.underlay.node_ip;
  if (!node_ip || local_cidr == nullptr) return std::nullopt;
  if (sends_from_node_ip(kernel, link, peer.range.address.v6, *node_ip)) return std::nullopt;
  const IpAddress gateway = netlink::nth_address(*local_cidr, 1);
  if (!has_address(kernel, gateway)) return std::nullopt;
  return gateway;
}

// Returns the peer's on-link address and its interface. A gateway must have the route's IP family.
std::optional<std::pair<IpAddress, int>> on_link_gateway(const Peer& peer,
                                                         const KernelState& kernel,
                                                         const LocalNode& local) {
  if (local.underlay.encapsulation == Encapsulation::vxlan) return std::nullopt;
  for (const IpAddress& address : peer.addresses) {
    if (address.v6 != peer.range.address.v6) continue;
    if (const auto link = link_to(address, kernel, local.bridge)) return std::pair(address, *link);
  }
  return std::nullopt;
}

// Returns a route through the tunnel to one of the peer's addresses that this host does not have.
// The inner and outer IP families may differ.
std::optional<RouteEntry> tunnel_to(const Peer& peer, const KernelState& kernel,
                                    const LocalNode& local) {
  const auto link =
      std::find_if(kernel.links.begin(), kernel.links.end(),
                   [&](const netlink::Link& l) { return l.name == local.tunnel && l.up; });
  const Prefix* local_cidr = local.ranges.of(peer.range.address.v6);
  if (link == kernel.links.end() || local_cidr == nullptr) return std::nullopt;
  // Host traffic uses the bridge address as its source, so that replies return through the tunnel.
  // That address appears shortly after startup.
  const IpAddress source = netlink::nth_address(*local_cidr, 1);
  if (!has_address(kernel, source)) return std::nullopt;
  for (const IpAddress& address : peer.addresses) {
    const bool is_local = has_address(kernel, address) || local.ranges.contains(address);
    if (address.loopback() || is_local || !has_routable_address(kernel, address.v6)) continue;
    return RouteEntry{.gateway = peer.range.address,
                      .interface = link->index,
                      .source = source,
                      .tunnel = address};
  }
  return std::nullopt;
}

bool same_route(const RouteEntry& a, const RouteEntry& b) {
  return a.destination == b.destination && a.gateway == b.gateway && a.interface == b.interface &&
         a.tunnel == b.tunnel && a.source == b.source;
}

bool contains_route(const std::vector<RouteEntry>& list, const RouteEntry& route) {
  return std::any_of(list.begin(), list.end(),
                     [&](const RouteEntry& r) { return same_route(r, route); });
}

void diff_routes(const std::vector<RouteEntry>& wanted, const KernelState& kernel,
                 RouteChanges& changes) {
  std::vector<RouteEntry> ours;
  for (const RouteEntry& r : kernel.routes) {
    if (r.protocol == kRouteProtocol) ours.push_back(r);
  }
  for (const RouteEntry& r : ours) {
    if (!contains_route(wanted, r)) changes.remove.push_back(r);
  }
  for (const RouteEntry& r : wanted) {
    if (!contains_route(ours, r)) changes.add.push_back(r);
  }
}

std::optional<netlink::WireGuard::Key> public_key_of(Node node) {
  netlink::WireGuard::Key key{};
  const auto bytes = base64_decode(node.annotations()[kKeyAnnotation]);
  if (!bytes || bytes->size() != key.size()) return std::nullopt;
  std::memcpy(key.data(), bytes->data(), key.size());
  return key;
}

}  // namespace

std::vector<Peer> peers_of(std::span<const api::Ptr<Node>> nodes, const RouteOptions& options) {
  std::vector<Prefix> seen = local_cidrs(nodes, options).list;
  const auto outside = [&](const Prefix& range) {
    if (options.cluster_cidr.empty()) return false;
    const Prefix* cluster = options.cluster_cidr.of(range.address.v6);
    return cluster == nullptr || !cluster->contains(range.address) ||
           range.length < cluster->length;
  };
  std::vector<Peer> peers;
  for (const api::Ptr<Node>& node : nodes) {
    if (node->name() == options.node_name) continue;
    const netlink::Ranges ranges = pod_cidrs_of(*node);
    for (const Prefix& range : ranges.list) {
      std::vector<IpAddress> addresses = peer_addresses(*node, range.address.v6, options);
      const bool taken =
          std::ranges::any_of(seen, [&](const Prefix& other) { return overlap(other, range); });
      if (addresses.empty() || outside(range) || taken) continue;
      seen.push_back(range);
      peers.push_back({node->name(), range, std::move(addresses), tunnel_mac(ranges.list.front()),
                       public_key_of(*node)});
    }
  }
  std::ranges::stable_sort(peers, {}, &Peer::name);
  return peers;
}

AddressMap aliases_of_server(Node node, const std::vector<IpAddress>& server_addresses) {
  if (!wellknown::is_server_node(node)) return {};
  std::vector<IpAddress> addresses = addresses_of_type(node, "InternalIP");
  std::ranges::copy(addresses_of_type(node, "ExternalIP"), std::back_inserter(addresses));
  std::optional<IpAddress> reached = joined_address(node, server_addresses);
  const auto listed = std::ranges::find_first_of(addresses, server_addresses);
  if (listed != addresses.end()) reached = *listed;
  AddressMap aliases;
  for (const IpAddress& address : addresses) {
    if (reached && address.v6 == reached->v6 && address != *reached) aliases[address] = *reached;
  }
  return aliases;
}

// Further addresses on the node IP's link are left out: such an address often moves between
// servers.
std::string other_addresses(const KernelState& kernel, const IpAddress& node_ip) {
  constexpr std::size_t kMaxAddresses = 32;
  const int own_link = link_of(kernel, node_ip);
  std::vector<std::string> out;
  for (const LinkAddress& a : kernel.addresses) {
    const IpAddress& ip = a.prefix.address;
    if (a.link == own_link || a.link == 1 || ip.v6 != node_ip.v6 || !is_routable(ip)) continue;
    const auto link = std::ranges::find(kernel.links, a.link, &netlink::Link::index);
    if (link == kernel.links.end() || is_cluster_link(link->name)) continue;
    if (out.size() < kMaxAddresses) out.push_back(ip.to_string());
  }
  return join(out, ",");
}

netlink::Ranges local_cidrs(std::span<const api::Ptr<Node>> nodes, const RouteOptions& options) {
  for (const api::Ptr<Node>& node : nodes) {
    if (node->name() == options.node_name) return pod_cidrs_of(*node);
  }
  return {};
}

netlink::MacAddress tunnel_mac(const Prefix& range) {
  const auto& b = range.address.bytes;
  if (!range.address.v6) return {0x0a, 0x59, b[0], b[1], b[2], b[3]};
  // Use the bytes of the /64 prefix that differ between nodes.
  return {0x0a, 0x5b, b[4], b[5], b[6], b[7]};
}

RouteChanges plan_routes(std::span<const Peer> peers, const KernelState& kernel,
                         const LocalNode& local) {
  RouteChanges changes;
  std::vector<RouteEntry> wanted;
  const auto routed_by_others = [&](const Prefix& range) {
    return std::any_of(kernel.routes.begin(), kernel.routes.end(), [&](const RouteEntry& r) {
      return r.destination == range && r.protocol != kRouteProtocol;
    });
  };
  for (const Peer& peer : peers) {
    if (routed_by_others(peer.range)) continue;
    RouteEntry route;
    if (const auto gateway = on_link_gateway(peer, kernel, local)) {
      std::tie(route.gateway, route.interface) = *gateway;
      route.source = direct_source(peer, route.interface, kernel, local);
    } else if (const auto tunnel = tunnel_to(peer, kernel, local)) {
      route = *tunnel;
      changes.tunnelled.push_back(peer.range);
      changes.endpoints.push_back(*route.tunnel);
    } else {
      if (changes.unreachable.empty() || changes.unreachable.back() != peer.name)
        changes.unreachable.push_back(peer.name);
      continue;
    }
    route.destination = peer.range;
    route.protocol = kRouteProtocol;
    wanted.push_back(route);
  }
  diff_routes(wanted, kernel, changes);
  return changes;
}

WireGuardPeers wireguard_peers(std::span<const Peer> peers) {
  constexpr std::uint16_t kKeepalive = 25;  // seconds; keeps NAT mappings alive
  WireGuardPeers out;
  for (const Peer& peer : peers) {
    if (!peer.key) continue;
    const netlink::WireGuard::Peer first{peer.addresses.front(), kWireGuardPort, {}, kKeepalive};
    out.try_emplace(*peer.key, first).first->second.ranges.push_back(peer.range);
  }
  return out;
}

RouteChanges plan_wireguard_routes(const netlink::Ranges& cluster, int link,
                                   const KernelState& kernel, const LocalNode& local) {
  std::vector<RouteEntry> wanted;
  for (const Prefix& range : cluster.list) {
    const Prefix* local_cidr = local.ranges.of(range.address.v6);
    // This node's pod CIDR covers the whole cluster CIDR, so nothing needs a route.
    if (local_cidr != nullptr && local_cidr->length <= range.length) continue;
    RouteEntry route;
    route.destination = network_of(range);
    route.interface = link;
    route.protocol = kRouteProtocol;
    // NetworkPolicies on other nodes identify this node by its bridge's address.
    if (local_cidr != nullptr && has_address(kernel, netlink::nth_address(*local_cidr, 1)))
      route.source = netlink::nth_address(*local_cidr, 1);
    wanted.push_back(route);
  }
  RouteChanges changes;
  diff_routes(wanted, kernel, changes);
  // Changed routes are replaced, because after a removal packets would take the default route.
  std::erase_if(changes.remove, [&](const RouteEntry& r) {
    return std::ranges::count(wanted, r.destination, &RouteEntry::destination) > 0;
  });
  return changes;
}

}  // namespace skiff::network
