#include "links.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/rtnetlink.h>
#include <netinet/in.h>
#include <unistd.h>

#include <algorithm>

#include "mtu.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/lib/linux/ip_header.hpp"
#include "skiff/lib/linux/sysctl.hpp"

namespace skiff::network {
namespace {

using netlink::LinkChange;
using netlink::RouteEntry;

constexpr std::string_view kPodInterface = "eth0";

Result<netlink::Link> ensure_bridge(netlink::Route& route, const Options& options,
                                    const IpAddress& gateway, std::uint32_t mtu) {
  auto link = route.link(options.bridge);
  if (!link && link.error().code == Code::not_found) {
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

nft::Batch masquerade_table(const Options& options, const Prefix& pod_cidr) {
  const nft::Reg r{0};
  const nft::IpHeader ip = nft::ip_header(pod_cidr.address.v6);
  nft::Batch batch(ip.family, options.table);
  batch.replace_table();

  batch.add_chain("postrouting",
                  nft::BaseChain{"nat", nft::Hook::postrouting, nft::kPrioritySrcnat});
  const Prefix* cluster = options.cluster_cidr.of(ip.v6);
  nft::Rule egress;
  nft::match_range(egress, ip.source, pod_cidr, nft::Compare::eq, r);
  nft::match_range(egress, ip.destination, cluster != nullptr ? *cluster : pod_cidr,
                   nft::Compare::neq, r);
  netlink::Bytes bridge;
  nft::append_ifname(bridge, options.bridge);
  egress.meta(nft::Meta::oifname, r).compare(nft::Compare::neq, r, bridge);
  egress.masquerade().comment("masquerade pod egress");
  batch.add_rule("postrouting", egress);
  return batch;
}

std::vector<Prefix> wanted_addresses(const Options& options, const Ranges& pod_cidrs) {
  std::vector<Prefix> addresses;
  for (const Prefix& range : pod_cidrs.list) {
    addresses.push_back({netlink::nth_address(range, 1), range.length});
  }
  for (const IpAddress& a : options.node_addresses) {
    const bool gateway =
        std::ranges::any_of(addresses, [&](auto& prefix) { return prefix.address == a; });
    if (!gateway) addresses.push_back(host_prefix(a));
  }
  return addresses;
}

bool has_route(const std::vector<RouteEntry>& routes, const Prefix& range) {
  return std::ranges::any_of(
      routes, [&](const RouteEntry& r) { return r.destination == network_of(range); });
}

// Removes the addresses of a former pod CIDR only if no pod can still use one as its gateway.
Result<void> sync_addresses(netlink::Route& route, int link, const std::vector<Prefix>& wanted,
                            bool have_pods) {
  SKIFF_TRY(const auto present, route.addresses(link));
  for (const Prefix& prefix : wanted) {
    if (std::ranges::count(present, prefix) == 0) SKIFF_CHECK(route.add_address(link, prefix));
  }
  for (const auto& prefix : present) {
    if (have_pods || prefix.address.v6_link_local()) continue;
    if (std::ranges::count(wanted, prefix) == 0) SKIFF_CHECK(route.delete_address(link, prefix));
  }
  return {};
}

// Routes `range` to the bridge, with its address as the source, which may have changed.
Result<void> route_to_bridge(netlink::Route& route, int bridge, const Prefix& range,
                             const IpAddress& gateway) {
  RouteEntry wanted;
  wanted.destination = range;
  wanted.interface = bridge;
  wanted.link_scope = true;
  wanted.source = gateway;
  SKIFF_TRY(const auto present, route.routes());
  for (const RouteEntry& r : present) {
    if (r.destination != wanted.destination || r.interface != bridge) continue;
    if (r.protocol == RTPROT_KERNEL) return {};  // added with the address
    if (r.protocol == 0 && r.source != wanted.source) SKIFF_CHECK(route.delete_route(r));
  }
  return route.add_route(wanted);
}

bool is_host_interface_name(const std::string& name) {
  return name.starts_with(kHostInterfacePrefix) && name.size() == host_interface("").size() &&
         name.find_first_not_of("0123456789abcdef", kHostInterfacePrefix.size()) ==
             std::string::npos;
}

Result<std::vector<VethOwner>> list_attachments(netlink::Route& route) {
  SKIFF_TRY(const auto links, route.links());
  std::vector<VethOwner> pods;
  for (const auto& l : links) {
    if (l.kind != "veth") continue;
    if (auto owner = owner_of(l.alias)) {
      pods.push_back(std::move(*owner));
      pods.back().link = l.index;
    } else if (l.alias.empty() && is_host_interface_name(l.name)) {
      // Left by a crash between creating the pair and setting its alias.
      SKIFF_CHECK(route.delete_link(l.index));
    }
  }
  return pods;
}

// No route lets a pod send from these.
std::vector<Prefix> cluster_ranges(const Options& options, const Ranges& pod_cidrs) {
  std::vector<Prefix> out;
  for (const Ranges* ranges : {&pod_cidrs, &options.cluster_cidr, &options.service_cidr})
    out.insert(out.end(), ranges->list.begin(), ranges->list.end());
  return out;
}

// Succeeds if the kernel has no IPv6.
Result<void> write_ipv6_sysctl(const std::string& link, const char* name, const char* value) {
  return ignore_error(Code::not_found,
                      netlink::write_sysctl(fmt::format("net/ipv6/conf/{}/{}", link, name), value));
}

// Makes the host's end of a veth pair a port of the bridge.
//
// The bridge handles frames for the reserved addresses 01:80:c2:00:00:0X without its prerouting
// hook: it learns their source, and passes them to the host's IP stack through the port itself.
// Therefore the port does not learn, has no IPv6, and fails every reverse path check.
Result<void> connect_port(netlink::Route& route, int link, int bridge, const VethOwner& owner) {
  const std::string name = host_interface(owner.sandbox_id);
  SKIFF_CHECK(write_ipv6_sysctl(name, "disable_ipv6", "1"));
  SKIFF_CHECK(netlink::write_sysctl("net/ipv4/conf/" + name + "/rp_filter", "1"));
  SKIFF_CHECK(route.change_link(link, {.up = true, .master = bridge, .alias = alias_of(owner)}));
  return route.pin_bridge_port(link, mac_of(owner.addresses.front()));
}

std::vector<sys::Sysctl> forwarding_sysctls(const std::string& bridge, bool v6) {
  if (v6) return {{"net/ipv6/conf/all/forwarding", "1"}};
  // Traffic between pods of one node is routed by design. Redirects to a direct path would break
  // services, and even unsent ones count against the ICMP rate limit. A link redirects unless
  // "all" and its own setting are off, so no other link is touched.
  return {{"net/ipv4/ip_forward", "1"},
          {"net/ipv4/conf/" + bridge + "/forwarding", "1"},
          {"net/ipv4/conf/all/send_redirects", "0"},
          {"net/ipv4/conf/" + bridge + "/send_redirects", "0"}};
}

// IPv6 forwarding makes the kernel ignore router advertisements, unless accept_ra is 2. This
// includes links that have not received one yet. Those that a network manager handles have 0.
Result<void> keep_router_advertisements(netlink::Route& route) {
  SKIFF_TRY(const auto links, route.links());
  for (const netlink::Link& link : links) {
    if (link.index == 1 || link.master != 0 || is_cluster_link(link.name)) continue;
    const std::string base = "net/ipv6/conf/" + link.name;
    const sys::Sysctl accepts{base + "/accept_ra", "1"}, is_host{base + "/forwarding", "0"};
    if (accepts.differs() || is_host.differs()) continue;
    const Result<void> set = sys::set_host_sysctl({accepts.name, "2"});
    if (!set && set.error().code != Code::not_found) return set;
  }
  return {};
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
  // The host cannot be told not to send IPv6 redirects, and pods have no direct path.
  SKIFF_CHECK(netlink::write_sysctl(base + "/accept_redirects", "0"));
  // Our addresses are unique, so skip duplicate address detection.
  return netlink::write_sysctl(base + "/accept_dad", "0");
}

}  // namespace

Result<KernelState> read_kernel_state(netlink::Route& route) {
  KernelState kernel;
  SKIFF_TRY(kernel.links, route.links());
  SKIFF_TRY(kernel.addresses, route.addresses());
  SKIFF_TRY(kernel.routes, route.routes());
  return kernel;
}

Result<void> assign_tunnel_addresses(netlink::Route& route, int link, const Ranges& pod_cidrs) {
  if (pod_cidrs.empty()) return {};
  std::vector<Prefix> wanted;
  for (const Prefix& range : pod_cidrs.list) wanted.push_back(host_prefix(range.address));
  return sync_addresses(route, link, wanted, false);
}

Result<Bridge> set_up(const Options& options, const Ranges& pod_cidrs, std::vector<Port> known) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const KernelState kernel, read_kernel_state(route));
  const std::uint32_t mtu = pod_mtu(options.underlay, kernel, pod_cidrs.of(true) != nullptr);
  SKIFF_TRY(const auto link,
            ensure_bridge(route, options, netlink::nth_address(pod_cidrs.list.front(), 1), mtu));
  if (pod_cidrs.of(true) != nullptr) SKIFF_CHECK(prepare_v6(options.bridge));
  SKIFF_CHECK(write_ipv6_sysctl(options.bridge, "accept_ra", "0"));
  SKIFF_TRY(auto pods, list_attachments(route));
  for (const VethOwner& pod : pods)
    known.push_back({host_interface(pod.sandbox_id), pod.addresses});
  std::vector<RoutedRange> routed =
      routed_ranges(kernel, known, cluster_ranges(options, pod_cidrs));
  Result<void> anti_spoofing = unavailable("nftables is not in use");
  if (options.nftables) anti_spoofing = nft::commit(anti_spoofing_table(known, routed));
  SKIFF_CHECK(
      sync_addresses(route, link.index, wanted_addresses(options, pod_cidrs), !pods.empty()));
  LinkChange change;
  if (!link.up) change.up = true;
  if (link.mtu != mtu) change.mtu = mtu;
  SKIFF_CHECK(route.change_link(link.index, change));
  for (const Prefix& range : pod_cidrs.list) {
    const bool v6 = range.address.v6;
    if (v6) SKIFF_CHECK(keep_router_advertisements(route));
    for (const sys::Sysctl& s : forwarding_sysctls(options.bridge, v6)) {
      SKIFF_CHECK(sys::set_host_sysctl(s));
    }
    const IpAddress gateway = netlink::nth_address(range, 1);
    SKIFF_CHECK(route_to_bridge(route, link.index, network_of(range), gateway));
    if (const Prefix* services = options.service_cidr.of(v6)) {
      SKIFF_CHECK(route_to_bridge(route, link.index, *services, gateway));
    }
    if (options.nftables) SKIFF_CHECK(nft::commit(masquerade_table(options, range)));
  }
  for (const VethOwner& pod : pods) {
    // The kernel removes the veth pair of a deleted namespace at any time.
    SKIFF_CHECK(ignore_error(Code::not_found, connect_port(route, pod.link, link.index, pod)));
  }
  return Bridge{link.index, mtu, std::move(pods), anti_spoofing, std::move(routed)};
}

std::string sysctl_drift(const Options& options, const Ranges& pod_cidrs) {
  for (const Prefix& range : pod_cidrs.list) {
    for (const sys::Sysctl& s : forwarding_sysctls(options.bridge, range.address.v6)) {
      if (s.differs()) return fmt::format("sysctl {} is not {}", s.name, s.value);
    }
  }
  return "";
}

Result<std::string> link_drift(const Options& options, const Ranges& pod_cidrs, int bridge) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const auto links, route.links());
  const auto found = std::ranges::find(links, options.bridge, &netlink::Link::name);
  if (found == links.end() || found->index != bridge) return options.bridge + " is missing";
  if (!found->up) return options.bridge + " is down";
  for (const netlink::Link& link : links) {
    const auto owner = owner_of(link.alias);
    if (!owner || host_interface(owner->sandbox_id) != link.name) continue;
    if (link.master != bridge || !link.up) return link.name + " is disconnected";
  }
  SKIFF_TRY(const auto addresses, route.addresses(bridge));
  for (const Prefix& wanted : wanted_addresses(options, pod_cidrs)) {
    if (std::ranges::find(addresses, wanted) != addresses.end()) continue;
    return "address " + wanted.to_string() + " is missing";
  }
  SKIFF_TRY(const auto routes, route.routes());
  for (const Prefix& range : pod_cidrs.list) {
    for (const Prefix* wanted : {&range, options.service_cidr.of(range.address.v6)}) {
      if (wanted == nullptr || has_route(routes, *wanted)) continue;
      return "the route to " + wanted->to_string() + " is missing";
    }
  }
  return std::string();
}

Result<std::string> table_drift(const Options& options, const Ranges& pod_cidrs,
                                const Bridge& bridge, const std::vector<Port>& ports,
                                nft::Check check) {
  nft::ExpectedTables expected;
  for (const Prefix& range : pod_cidrs.list) expected.record(masquerade_table(options, range));
  if (bridge.anti_spoofing) expected.record(anti_spoofing_table(ports, bridge.routed));
  SKIFF_TRY(auto socket, netlink::open_socket(netlink::Protocol::netfilter));
  return expected.compare(*socket, check);
}

Result<HostRoutes> read_host_routes(const Options& options, const Ranges& pod_cidrs, int bridge,
                                    const std::vector<Port>& ports) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const KernelState kernel, read_kernel_state(route));
  HostRoutes out;
  out.routed = routed_ranges(kernel, ports, cluster_ranges(options, pod_cidrs));
  std::set<Prefix> seen;  // of the routes to one destination, the kernel lists the best first
  SKIFF_TRY(const auto routes, route.routes(netlink::Route::Discarding::include));
  for (const RouteEntry& r : routes) {
    if (r.gateway && pod_cidrs.contains(*r.gateway)) out.gateways.insert(*r.gateway);
    if (!r.destination || !pod_cidrs.contains(r.destination->address)) continue;
    const Prefix& to = *r.destination;
    if (to.length < pod_cidrs.of(to.address.v6)->length || !seen.insert(to).second) continue;
    // A tunnel has the range's first address, and with IPv6 a route to it.
    if (r.interface == bridge || r.protocol == RTPROT_KERNEL) continue;
    const auto link = std::ranges::find(kernel.links, r.interface, &netlink::Link::index);
    out.conflict = to.to_string() + (link == kernel.links.end() ? "" : " dev " + link->name);
    if (!r.discards.empty()) out.conflict = fmt::format("{} {}", r.discards, to.to_string());
  }
  return out;
}

Result<void> set_link_multicast(const std::string& host_interface, bool allowed) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const auto link, route.link(host_interface));
  return route.change_link(link.index, {.group = allowed ? kMulticastGroup : 0U});
}

Result<void> delete_unmasqueraded_flows(const Options& options, const Ranges& pod_cidrs) {
  SKIFF_TRY(auto conntrack, netlink::Conntrack::open());
  for (const Prefix& range : pod_cidrs.list) {
    const auto remove_if_stale = [&](const netlink::Flow& flow) {
      const IpAddress &from = flow.original.source, &to = flow.original.destination;
      const bool translated = flow.reply.destination != from || flow.reply.source != to;
      const bool internal = options.cluster_cidr.contains(to) || options.service_cidr.contains(to);
      if (range.contains(from) && !translated && !internal) (void)conntrack.remove(flow);
    };
    SKIFF_CHECK(conntrack.for_each(range.address.v6, IPPROTO_UDP, remove_if_stale));
  }
  return {};
}

namespace {

Port port_of(const VethConfig& veth) { return {veth.host_interface, veth.owner.addresses}; }

Result<void> set_up_host_veth(netlink::Route& route, const VethConfig& veth) {
  SKIFF_TRY(const auto link, route.link(veth.host_interface));
  if (veth.anti_spoofing) SKIFF_CHECK(nft::commit(allow_port(port_of(veth))));
  if (veth.multicast) SKIFF_CHECK(set_link_multicast(veth.host_interface, true));
  return connect_port(route, link.index, veth.bridge, veth.owner);
}

Result<void> set_up_pod_veth(const VethConfig& veth) {
  SKIFF_TRY(auto route, netlink::Route::open(veth.netns_path));
  LinkChange up;
  up.up = true;
  SKIFF_CHECK(route.change_link(1, up));  // lo is always the first link of a namespace
  SKIFF_TRY(const auto eth0, route.link(kPodInterface));
  const auto& addresses = veth.owner.addresses;
  if (std::ranges::any_of(addresses, [](const IpAddress& a) { return a.v6; })) {
    SKIFF_CHECK(netlink::in_netns(veth.netns_path, [] { return prepare_v6("eth0"); }));
  }
  for (const IpAddress& a : addresses) {
    SKIFF_CHECK(route.add_address(eth0.index, host_prefix(a)));
  }
  SKIFF_CHECK(route.change_link(eth0.index, up));
  for (const IpAddress& a : veth.gateways) {
    const bool needed =
        std::ranges::any_of(addresses, [&](const IpAddress& own) { return own.v6 == a.v6; });
    if (!needed) continue;
    SKIFF_CHECK(route.add_route(
        {.destination = host_prefix(a), .interface = eth0.index, .link_scope = true}));
    SKIFF_CHECK(route.add_route({.gateway = a, .interface = eth0.index}));
  }
  return {};
}

// Limits what a link sends, in bits per second. The host-side veth sends the pod's ingress.
Result<void> limit_bandwidth(const std::string& netns_path, std::string_view link,
                             std::uint64_t rate) {
  if (rate == 0) return {};
  SKIFF_TRY(auto route, netlink::Route::open(netns_path));
  SKIFF_TRY(const auto found, route.link(link));
  return route.limit_rate(found.index, rate);
}

}  // namespace

Result<void> attach_veth(const VethConfig& veth) {
  SKIFF_TRY(auto route, netlink::Route::open());
  netlink::VethPair pair;
  pair.name = veth.host_interface;
  pair.peer_name = kPodInterface;
  pair.mtu = veth.mtu;
  pair.peer_mac = mac_of(veth.owner.addresses.front());
  pair.peer_netns = ::open(veth.netns_path.c_str(), O_RDONLY | O_CLOEXEC);
  if (pair.peer_netns < 0)
    return errno_error(errno, "failed to open network namespace " + veth.netns_path);
  auto result = route.add_veth(pair);
  ::close(pair.peer_netns);
  if (!result) return result;
  result = set_up_host_veth(route, veth);
  if (result) result = set_up_pod_veth(veth);
  if (result) result = limit_bandwidth("", veth.host_interface, veth.bandwidth.ingress);
  if (result) result = limit_bandwidth(veth.netns_path, kPodInterface, veth.bandwidth.egress);
  // Cleanup is best effort; return the original error.
  if (!result) (void)detach_veth(veth);
  return result;
}

bool adopt_veth(const VethConfig& veth) {
  auto host = netlink::Route::open();
  const auto port = host ? host->link(veth.host_interface) : host.error();
  if (!port) return false;
  auto pod = netlink::Route::open(veth.netns_path);
  if (!pod) return false;
  const auto eth0 = pod->link(kPodInterface);
  if (!eth0 || !eth0->up) return false;
  const auto addresses = pod->addresses(eth0->index);
  if (!addresses) return false;
  if (std::ranges::count(*addresses, veth.owner.addresses.front(), &Prefix::address) == 0)
    return false;
  if (veth.multicast && !set_link_multicast(veth.host_interface, true)) return false;
  if (port->mtu == veth.mtu) return true;
  Result<void> changed = pod->change_link(eth0->index, {.mtu = veth.mtu});
  if (changed) changed = host->change_link(port->index, {.mtu = veth.mtu});
  if (!changed) log::warn("network", "failed to change a pod's MTU", {{"error", changed.error()}});
  return true;
}

std::vector<VethConfig> missing_veths(std::vector<VethConfig> veths) {
  if (veths.empty()) return {};
  auto route = netlink::Route::open();
  const auto links = route ? route->links() : route.error();
  if (!links) return {};
  std::set<std::string_view> names;
  for (const netlink::Link& link : *links) names.insert(link.name);
  std::erase_if(veths, [&](const VethConfig& veth) {
    return names.contains(veth.host_interface) || !netlink::Route::open(veth.netns_path);
  });
  return veths;
}

bool link_running(const std::string& host_interface) {
  auto route = netlink::Route::open();
  if (!route) return false;
  const auto link = route->link(host_interface);
  return link && link->running;
}

namespace {

// if_inet6 of proc(5): address, number of the link, prefix, scope, flags, name; all in hexadecimal.
bool has_no_tentative_address(std::string_view link) {
  constexpr unsigned kTentative = 0x40;
  const auto text = files::read("/proc/thread-self/net/if_inet6");
  if (!text) return true;
  for (const std::string_view line : split(*text, '\n')) {
    const auto fields = split_nonempty(line, " ");
    if (fields.size() != 6 || fields[5] != link) continue;
    if ((std::stoul(std::string(fields[4]), nullptr, 16) & kTentative) != 0) return false;
  }
  return true;
}

}  // namespace

bool ipv6_ready(const VethConfig& veth) {
  const bool v6 = std::ranges::any_of(veth.owner.addresses, &IpAddress::v6);
  if (!v6) return true;
  const auto probe = [] {
    return has_no_tentative_address(kPodInterface) ? Result<void>() : Error{Code::unavailable, ""};
  };
  return has_no_tentative_address(veth.bridge_name) &&
         netlink::in_netns(veth.netns_path, probe).has_value();
}

Result<void> detach_veth(const VethConfig& veth) {
  SKIFF_TRY(auto route, netlink::Route::open());
  const auto link = route.link(veth.host_interface);
  if (!link && link.error().code != Code::not_found) return link.error();
  if (link) SKIFF_CHECK(route.delete_link(link->index));
  // This fails if the entries are missing. Leftover entries are found by table_drift().
  if (veth.anti_spoofing) (void)nft::commit(remove_port(port_of(veth)));
  return {};
}

std::string find_overlap(const Ranges& ranges) {
  auto route = netlink::Route::open();
  const auto addresses = route ? route->addresses() : route.error();
  if (!addresses) return "";
  for (const netlink::LinkAddress& a : *addresses) {
    if (!ranges.contains(a.prefix.address) || a.link == 1) continue;  // lo has the DNS address
    const auto links = route->links();
    if (!links) return "";
    const auto link = std::ranges::find(*links, a.link, &netlink::Link::index);
    if (link == links->end() || is_cluster_link(link->name)) continue;
    // A host address on a dummy interface is how NodeLocal DNSCache serves a cluster IP.
    const bool is_dummy = link->kind == "dummy" || link->name == "nodelocaldns";
    if (is_dummy && a.prefix == host_prefix(a.prefix.address)) continue;
    return fmt::format("{} on {}", a.prefix.to_string(), link->name);
  }
  return "";
}

Result<void> check() {
  SKIFF_TRY(auto route, netlink::Route::open());
  const Result<void> permitted = route.change_link(1, {});  // changes nothing
  if (permitted) return permitted;
  return annotate(permitted.error(), "links need CAP_NET_ADMIN: run skiff as root");
}

}  // namespace skiff::network
