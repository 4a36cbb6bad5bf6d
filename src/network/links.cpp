#include "links.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/rtnetlink.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>

#include "anti_spoofing.hpp"
#include "skiff/base/log.hpp"
#include "skiff/linux/ip_header.hpp"
#include "skiff/linux/traffic.hpp"
#include "wireguard_link.hpp"

namespace skiff::network {
namespace {

using netlink::LinkChange;
using netlink::RouteEntry;

constexpr std::string_view kPodInterface = "eth0";
constexpr std::string_view kHostPrefix = "skf";

Result<netlink::Link> bridge_link(netlink::Route& route, const Options& options,
                                  const IpAddress& gateway) {
  auto link = route.link(options.bridge);
  if (!link && link.error().code == Code::not_found) {
    const std::uint32_t mtu = options.mtu != 0 ? options.mtu : uplink_mtu(route);
    SKIFF_CHECK(route.add_bridge(options.bridge, mac_of(gateway), mtu));
    link = route.link(options.bridge);
  }
  if (link && link->kind != "bridge") {
    return Error{Code::conflict,
                 fmt::format("the link {} exists and is not a bridge: rename it, or choose another "
                             "name for skiff's bridge",
                             options.bridge)};
  }
  return link;
}

Result<void> masquerade_outbound(const Options& options, const Prefix& pod_cidr) {
  const nft::Reg r{0};
  const nft::IpHeader ip = nft::ip_header(pod_cidr.address.v6);
  nft::Batch batch(ip.family, options.table);
  batch.add_table();
  batch.delete_table();
  batch.add_table();

  batch.add_chain("postrouting",
                  nft::BaseChain{"nat", nft::Hook::postrouting, nft::kPrioritySrcnat});
  const Prefix* cluster = options.cluster_cidr.of(ip.v6);
  nft::Rule leave;
  nft::match_range(leave, ip.source, pod_cidr, nft::Compare::eq, r);
  nft::match_range(leave, ip.destination, cluster != nullptr ? *cluster : pod_cidr,
                   nft::Compare::neq, r);
  netlink::Bytes bridge(16, 0);
  std::copy(options.bridge.begin(), options.bridge.end(), bridge.begin());
  leave.meta(nft::Meta::oifname, r).compare(nft::Compare::neq, r, bridge);
  leave.masquerade().comment("masquerade pod egress");
  batch.add_rule("postrouting", leave);

  SKIFF_TRY(auto socket, netlink::open_socket(netlink::Protocol::netfilter));
  return nft::commit(*socket, std::move(batch));
}

bool link_local(const IpAddress& a) {
  return a.v6 && a.bytes[0] == 0xfe && (a.bytes[1] & 0xc0U) == 0x80;
}

// Addresses of a former pod CIDR go, unless a pod still has one of them as its gateway.
Result<void> bridge_addresses(netlink::Route& route, int bridge, const std::vector<Prefix>& wanted,
                              bool have_pods) {
  const auto is_in = [](const Prefix& p, const std::vector<Prefix>& list) {
    return std::find(list.begin(), list.end(), p) != list.end();
  };
  SKIFF_TRY(const auto present, route.addresses(bridge));
  for (const Prefix& p : wanted) {
    if (!is_in(p, present)) SKIFF_CHECK(route.add_address(bridge, p));
  }
  for (const auto& p : present) {
    if (have_pods || link_local(p.address) || is_in(p, wanted)) continue;
    SKIFF_CHECK(route.delete_address(bridge, p));
  }
  return {};
}

// Services are reached through the bridge, with its address, which may have changed.
Result<void> route_services(netlink::Route& route, int bridge, const Prefix& services,
                            const IpAddress& gateway) {
  RouteEntry wanted;
  wanted.destination = services;
  wanted.interface = bridge;
  wanted.link_scope = true;
  wanted.source = gateway;
  SKIFF_TRY(const auto present, route.routes());
  for (const RouteEntry& r : present) {
    const bool former = r.destination == wanted.destination && r.interface == bridge &&
                        r.protocol == 0 && r.source != wanted.source;
    if (former) SKIFF_CHECK(route.delete_route(r));
  }
  return route.add_route(wanted);
}

Result<std::vector<Owner>> list_attachments(netlink::Route& route) {
  SKIFF_TRY(const auto links, route.links());
  std::vector<Owner> pods;
  for (const auto& l : links) {
    if (l.kind != "veth" || !l.name.starts_with(kHostPrefix)) continue;
    auto owner = owner_of(l.alias);
    if (owner && host_interface(owner->pod_id) == l.name) {
      pods.push_back(std::move(*owner));
      pods.back().link = l.index;
    } else if (l.alias.empty()) {
      // A crash between making the pair and naming its owner.
      SKIFF_CHECK(route.delete_link(l.index));
    }
  }
  return pods;
}

// Whether pods are kept from sending in another's name.
bool protect_existing(const std::vector<Owner>& pods) {
  std::vector<Port> ports;
  for (const Owner& pod : pods) ports.push_back({pod.link, pod.addresses});
  const Result<void> guarded = enable_anti_spoofing_all(ports);
  if (guarded) return true;
  log::warn("network", "failed to install anti-spoofing rules; pods can spoof source addresses",
            {{"error", guarded.error()}});
  return false;
}

Result<void> forward_v4(const std::string& bridge) {
  SKIFF_CHECK(netlink::write_sysctl("net/ipv4/ip_forward", "1"));
  // Pods of one node talk through us by design. Redirects to a direct path would break services,
  // and even unsent ones use up the allowance of ICMP errors. A link redirects unless "all" and its
  // own setting are off, so no other link is touched.
  SKIFF_CHECK(netlink::write_sysctl("net/ipv4/conf/all/send_redirects", "0"));
  return netlink::write_sysctl("net/ipv4/conf/" + bridge + "/send_redirects", "0");
}

// IPv6 has no sysctl for sending redirects. Pods get none, because they know only their gateway.
Result<void> forward_v6(netlink::Route& route) {
  // Forwarding disables router advertisements, which would drop the default route. accept_ra=2
  // keeps them enabled.
  SKIFF_TRY(const auto routes, route.routes());
  SKIFF_TRY(const auto links, route.links());
  for (const RouteEntry& r : routes) {
    if (r.protocol != RTPROT_RA || r.destination) continue;
    for (const netlink::Link& link : links) {
      if (link.index != r.interface) continue;
      SKIFF_CHECK(netlink::write_sysctl("net/ipv6/conf/" + link.name + "/accept_ra", "2"));
    }
  }
  return netlink::write_sysctl("net/ipv6/conf/all/forwarding", "1");
}

// Prepares an interface that has only statically assigned addresses.
Result<void> prepare_v6(const std::string& link) {
  const std::string base = "net/ipv6/conf/" + link;
  const Result<void> on = netlink::write_sysctl(base + "/disable_ipv6", "0");
  if (!on) {
    return Error{Code::unavailable, "this machine has no IPv6 (" + on.error().message +
                                        "); remove IPv6 from --cluster-cidr and --service-cidr"};
  }
  SKIFF_CHECK(netlink::write_sysctl(base + "/accept_ra", "0"));
  // Our addresses are unique, so skip duplicate address detection.
  return netlink::write_sysctl(base + "/accept_dad", "0");
}

}  // namespace

Prefix alone(const IpAddress& a) { return {a, static_cast<std::uint8_t>(a.v6 ? 128 : 32)}; }

std::uint32_t uplink_mtu(netlink::Route& route) {
  const auto routes = route.routes();
  const auto links = route.links();
  if (!routes || !links) return 1500;
  for (const auto& r : *routes) {
    if (r.destination) continue;
    for (const auto& l : *links) {
      if (l.index == r.interface && l.mtu >= 576) return l.mtu;
    }
  }
  return 1500;
}

Result<Bridge> set_up(const Options& options, const Ranges& pod_cidrs) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const auto link,
            bridge_link(route, options, netlink::nth_address(pod_cidrs.list.front(), 1)));
  if (pod_cidrs.of(true) != nullptr) SKIFF_CHECK(prepare_v6(options.bridge));
  SKIFF_TRY(auto pods, list_attachments(route));
  std::vector<Prefix> addresses;
  for (const Prefix& range : pod_cidrs.list) {
    addresses.push_back({netlink::nth_address(range, 1), range.length});
  }
  for (const IpAddress& a : options.node_addresses) {
    const bool gateway = std::ranges::any_of(addresses, [&](auto& p) { return p.address == a; });
    if (!gateway) addresses.push_back(alone(a));
  }
  SKIFF_CHECK(bridge_addresses(route, link.index, addresses, !pods.empty()));
  LinkChange change;
  if (!link.up) change.up = true;
  if (options.mtu != 0 && link.mtu != options.mtu) change.mtu = options.mtu;
  if (options.mtu == 0 && options.wireguard)
    change.mtu = uplink_mtu(route) - WireGuardLink::kOverhead;
  SKIFF_CHECK(route.change_link(link.index, change));
  for (const Prefix& range : pod_cidrs.list) {
    const bool v6 = range.address.v6;
    SKIFF_CHECK(v6 ? forward_v6(route) : forward_v4(options.bridge));
    if (const Prefix* services = options.service_cidr.of(v6)) {
      SKIFF_CHECK(route_services(route, link.index, *services, netlink::nth_address(range, 1)));
    }
    if (options.nftables) SKIFF_CHECK(masquerade_outbound(options, range));
  }
  const bool guarded = options.nftables && protect_existing(pods);
  return Bridge{link.index, change.mtu.value_or(link.mtu), std::move(pods), guarded};
}

namespace {

Port port_of(const VethConfig& p, int link) { return {link, p.owner.addresses}; }

Result<void> set_up_host_veth(netlink::Route& route, const VethConfig& p) {
  SKIFF_TRY(const auto link, route.link(p.host_interface));
  if (p.guarded) SKIFF_CHECK(guard(port_of(p, link.index)));
  LinkChange change;
  change.alias = alias_of(p.owner);
  change.master = p.bridge;
  change.up = true;
  SKIFF_CHECK(route.change_link(link.index, change));
  return route.set_hairpin(link.index, true);
}

Result<void> set_up_pod_veth(const VethConfig& p) {
  SKIFF_TRY(auto route, netlink::Route::open(p.netns_path));
  LinkChange up;
  up.up = true;
  SKIFF_CHECK(route.change_link(1, up));  // lo is always the first link of a namespace
  SKIFF_TRY(const auto eth0, route.link(kPodInterface));
  const auto& addresses = p.owner.addresses;
  if (std::ranges::any_of(addresses, [](const IpAddress& a) { return a.v6; })) {
    SKIFF_CHECK(netlink::in_netns(p.netns_path, [] { return prepare_v6("eth0"); }));
  }
  for (const IpAddress& a : addresses) {
    SKIFF_CHECK(route.add_address(eth0.index, alone(a)));
  }
  SKIFF_CHECK(route.change_link(eth0.index, up));
  for (const IpAddress& a : p.gateways) {
    const bool needed =
        std::ranges::any_of(addresses, [&](const IpAddress& own) { return own.v6 == a.v6; });
    if (!needed) continue;
    RouteEntry gateway;
    gateway.destination = alone(a);
    gateway.interface = eth0.index;
    gateway.link_scope = true;
    SKIFF_CHECK(route.add_route(gateway));
    RouteEntry all;
    all.gateway = a;
    all.interface = eth0.index;
    SKIFF_CHECK(route.add_route(all));
  }
  return {};
}

// Each end of the pair sends no faster than the other may receive.
Result<void> limit(const std::string& netns_path, std::string_view link, std::uint64_t rate) {
  if (rate == 0) return {};
  SKIFF_TRY(auto route, netlink::Route::open(netns_path));
  SKIFF_TRY(const auto found, route.link(link));
  SKIFF_TRY(auto socket, netlink::open_socket(netlink::Protocol::route, netns_path));
  return netlink::limit_rate(*socket, found.index, rate);
}

}  // namespace

Result<void> attach_veth(const VethConfig& p) {
  SKIFF_TRY(auto route, netlink::Route::open());
  netlink::VethPair pair;
  pair.name = p.host_interface;
  pair.peer_name = kPodInterface;
  pair.mtu = p.mtu;
  pair.peer_mac = mac_of(p.owner.addresses.front());
  pair.peer_netns = ::open(p.netns_path.c_str(), O_RDONLY | O_CLOEXEC);
  if (pair.peer_netns < 0)
    return errno_error(errno, "failed to open network namespace " + p.netns_path);
  auto result = route.add_veth(pair);
  ::close(pair.peer_netns);
  if (!result) return result;
  result = set_up_host_veth(route, p);
  if (result) result = set_up_pod_veth(p);
  if (result) result = limit("", p.host_interface, p.bandwidth.ingress);
  if (result) result = limit(p.netns_path, kPodInterface, p.bandwidth.egress);
  // Cleanup is best effort; return the original error.
  if (!result) (void)detach_veth(p);
  return result;
}

bool is_attached(const VethConfig& p) {
  auto host = netlink::Route::open();
  if (!host || !host->link(p.host_interface)) return false;
  auto pod = netlink::Route::open(p.netns_path);
  if (!pod) return false;
  const auto eth0 = pod->link(kPodInterface);
  if (!eth0 || !eth0->up) return false;
  const auto addresses = pod->addresses(eth0->index);
  if (!addresses) return false;
  return std::any_of(addresses->begin(), addresses->end(),
                     [&](const Prefix& a) { return a.address == p.owner.addresses.front(); });
}

bool passes(const std::string& host_interface) {
  auto route = netlink::Route::open();
  if (!route) return false;
  const auto link = route->link(host_interface);
  return link && link->running;
}

namespace {

// if_inet6 of proc(5): address, number of the link, prefix, scope, flags, name; all in hexadecimal.
bool none_tentative(std::string_view link) {
  constexpr unsigned kTentative = 0x40;
  std::ifstream in("/proc/thread-self/net/if_inet6");
  for (std::string address, index, prefix, scope, flags, name;
       in >> address >> index >> prefix >> scope >> flags >> name;) {
    if (name == link && (std::stoul(flags, nullptr, 16) & kTentative) != 0) return false;
  }
  return true;
}

}  // namespace

bool settled(const VethConfig& p) {
  const bool v6 = std::ranges::any_of(p.owner.addresses, &IpAddress::v6);
  if (!v6) return true;
  const auto probe = [] {
    return none_tentative(kPodInterface) ? Result<void>() : Error{Code::unavailable, ""};
  };
  return none_tentative(p.bridge_name) && netlink::in_netns(p.netns_path, probe).has_value();
}

Result<void> detach_veth(const VethConfig& p) {
  SKIFF_TRY(auto route, netlink::Route::open());
  const auto link = route.link(p.host_interface);
  if (!link) {
    if (link.error().code == Code::not_found) return {};
    return link.error();
  }
  auto gone = route.delete_link(link->index);
  // Leftover entries are harmless, because interface indexes are not reused.
  if (p.guarded) (void)disable_anti_spoofing(port_of(p, link->index));
  return gone;
}

Result<void> check() {
  SKIFF_TRY(auto route, netlink::Route::open());
  const Result<void> may = route.change_link(1, {});  // changes nothing
  if (may) return may;
  return annotate(may.error(), "links need CAP_NET_ADMIN: run skiff as root");
}

}  // namespace skiff::network
