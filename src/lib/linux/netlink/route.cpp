// rtnetlink: links, addresses, routes, neighbours and rate limits.
#include <fmt/format.h>
#include <linux/if_bridge.h>
#include <linux/if_link.h>
#include <linux/lwtunnel.h>
#include <linux/neighbour.h>
#include <linux/netlink.h>
#include <linux/pkt_sched.h>
#include <linux/rtnetlink.h>
#include <linux/veth.h>
#include <net/if.h>
#include <sys/socket.h>

#include <algorithm>
#include <cstring>

#include "firewall/query.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::netlink {
namespace {

constexpr std::uint8_t kOperUp = 6;  // IF_OPER_UP of linux/if.h, which conflicts with net/if.h

template <class T>
T read(ByteView data) {
  T v{};
  std::memcpy(&v, data.data(), std::min(sizeof v, data.size()));
  return v;
}

template <class Header>
Writer route_message(std::uint16_t type, std::uint16_t flags, const Header& head) {
  Writer w;
  w.begin_message(type, flags);
  w.header(head);
  return w;
}

std::string destination_of(const RouteEntry& route) {
  return route.destination ? route.destination->to_string() : "default";
}

std::string text(ByteView data) {
  return {reinterpret_cast<const char*>(data.data()),
          ::strnlen(reinterpret_cast<const char*>(data.data()), data.size())};
}

IpAddress address_from(int family, ByteView data) {
  IpAddress a;
  a.v6 = family == AF_INET6;
  std::memcpy(a.bytes.data(), data.data(), std::min(data.size(), a.bytes.size()));
  return a;
}

std::uint8_t family_of(const IpAddress& a) { return a.v6 ? AF_INET6 : AF_INET; }

Link parse_link(const Message& m) {
  Link link;
  const auto head = read<ifinfomsg>(m.payload);
  link.index = head.ifi_index;
  link.up = (head.ifi_flags & IFF_UP) != 0;
  link.no_arp = (head.ifi_flags & (IFF_NOARP | IFF_POINTOPOINT)) != 0;
  if (m.payload.size() < sizeof head) return link;
  for_each_attribute(ByteView(m.payload).subspan(sizeof head), [&](auto type, ByteView data) {
    if (type == IFLA_IFNAME) link.name = text(data);
    if (type == IFLA_IFALIAS) link.alias = text(data);
    if (type == IFLA_MTU) link.mtu = read<std::uint32_t>(data);
    if (type == IFLA_MASTER) link.master = read<int>(data);
    // IFF_RUNNING is unsuitable: it is also set while the operational state is unknown.
    if (type == IFLA_OPERSTATE) link.running = read<std::uint8_t>(data) == kOperUp;
    if (type == IFLA_ADDRESS) link.mac = read<MacAddress>(data);
    if (type == IFLA_LINKINFO) link.kind = nft::Attributes(data).text(IFLA_INFO_KIND);
  });
  return link;
}

RouteEntry parse_route(const rtmsg& head, ByteView attributes, std::uint32_t& table) {
  RouteEntry route;
  route.link_scope = head.rtm_scope == RT_SCOPE_LINK;
  if (head.rtm_protocol != RTPROT_STATIC) route.protocol = head.rtm_protocol;
  table = head.rtm_table;
  for_each_attribute(attributes, [&](auto type, ByteView data) {
    const IpAddress address = address_from(head.rtm_family, data);
    if (type == RTA_DST) route.destination = Prefix{address, head.rtm_dst_len};
    if (type == RTA_GATEWAY) route.gateway = address;
    if (type == RTA_PREFSRC) route.source = address;
    if (type == RTA_OIF) route.interface = read<int>(data);
    if (type == RTA_TABLE) table = read<std::uint32_t>(data);
    if (type != RTA_ENCAP) return;
    // The same number in tunnels over either family.
    const ByteView remote = nft::Attributes(data).bytes(LWTUNNEL_IP_DST);
    if (!remote.empty())
      route.tunnel = address_from(remote.size() == 16 ? AF_INET6 : AF_INET, remote);
  });
  return route;
}

constexpr std::uint64_t kTunnelId = 1;        // VXLAN's network identifier
constexpr std::uint16_t kTunnelChecksum = 1;  // TUNNEL_CSUM of linux/if_tunnel.h

Writer write_route(std::uint16_t type, std::uint16_t flags, const RouteEntry& route) {
  rtmsg head{};
  const bool v6 =
      (route.destination && route.destination->address.v6) || (route.gateway && route.gateway->v6);
  head.rtm_family = v6 ? AF_INET6 : AF_INET;
  head.rtm_dst_len = route.destination ? route.destination->length : 0;
  head.rtm_table = RT_TABLE_MAIN;
  head.rtm_protocol = route.protocol != 0 ? route.protocol : std::uint8_t{RTPROT_STATIC};
  head.rtm_scope = route.link_scope ? RT_SCOPE_LINK : RT_SCOPE_UNIVERSE;
  head.rtm_type = RTN_UNICAST;
  if (route.tunnel) head.rtm_flags = RTNH_F_ONLINK;  // the gateway is not in a local subnet
  Writer w = route_message(type, flags, head);
  if (route.destination) w.attribute(RTA_DST, route.destination->address.view());
  if (route.gateway) w.attribute(RTA_GATEWAY, route.gateway->view());
  if (route.source) w.attribute(RTA_PREFSRC, route.source->view());
  if (route.interface != 0) w.u32(RTA_OIF, static_cast<std::uint32_t>(route.interface));
  if (route.tunnel) {
    w.u16(RTA_ENCAP_TYPE, route.tunnel->v6 ? LWTUNNEL_ENCAP_IP6 : LWTUNNEL_ENCAP_IP);
    const auto nest = w.begin_nest(RTA_ENCAP);
    w.be64(LWTUNNEL_IP_ID, kTunnelId);
    w.attribute(LWTUNNEL_IP_DST, route.tunnel->view());
    // Receivers drop UDP over IPv6 without a checksum.
    if (route.tunnel->v6) w.be16(LWTUNNEL_IP6_FLAGS, kTunnelChecksum);
    w.end_nest(nest);
  }
  return w;
}

Writer write_address(std::uint16_t type, std::uint16_t flags, int link, const Prefix& p) {
  ifaddrmsg head{};
  head.ifa_family = family_of(p.address);
  head.ifa_prefixlen = p.length;
  head.ifa_index = static_cast<std::uint32_t>(link);
  if (p.address.v6) head.ifa_flags = IFA_F_NODAD;
  Writer w = route_message(type, flags, head);
  w.attribute(IFA_LOCAL, p.address.view());
  w.attribute(IFA_ADDRESS, p.address.view());
  return w;
}

Result<void> check_name(std::string_view name) {
  if (!name.empty() && name.size() < IFNAMSIZ) return {};
  return invalid(fmt::format("link name \"{}\" must have 1 to {} bytes", name, IFNAMSIZ - 1));
}

constexpr std::uint16_t kCreate = NLM_F_CREATE | NLM_F_EXCL | NLM_F_ACK;
constexpr std::uint16_t kReplace = NLM_F_CREATE | NLM_F_REPLACE | NLM_F_ACK;

}  // namespace

Result<Route> Route::open(const std::string& netns_path) {
  SKIFF_TRY(auto socket, open_socket(Protocol::route, netns_path));
  return Route(std::move(socket));
}

Result<void> Route::submit(Writer message, std::string_view what, std::optional<Code> harmless) {
  const Result<Reply> reply = send_message(*socket_, message, Until::ack, what);
  if (!reply && reply.error().code != harmless) return reply.error();
  return {};
}

Result<std::set<IpAddress>> local_addresses() {
  SKIFF_TRY(auto route, Route::open());
  SKIFF_TRY(const auto all, route.addresses());
  std::set<IpAddress> out;
  for (const LinkAddress& a : all) out.insert(a.prefix.address);
  return out;
}

Result<std::vector<Link>> Route::links() {
  Writer w = route_message(RTM_GETLINK, NLM_F_DUMP, ifinfomsg{});
  SKIFF_TRY(auto reply, send_message(*socket_, w, Until::done, "failed to list links"));
  std::vector<Link> links;
  for (const auto& m : reply.messages) {
    if (m.type == RTM_NEWLINK) links.push_back(parse_link(m));
  }
  return links;
}

Result<Link> Route::link(std::string_view name) {
  SKIFF_CHECK(check_name(name));
  Writer w = route_message(RTM_GETLINK, NLM_F_ACK, ifinfomsg{});
  w.attribute(IFLA_IFNAME, name);
  SKIFF_TRY(auto reply, send_message(*socket_, w, Until::ack, fmt::format("link {}", name)));
  if (reply.messages.empty()) return Error{Code::internal, "the netlink response contains no link"};
  return parse_link(reply.messages.front());
}

Result<void> Route::add_bridge(std::string_view name, const MacAddress& mac, std::uint32_t mtu) {
  SKIFF_CHECK(check_name(name));
  Writer w = route_message(RTM_NEWLINK, kCreate, ifinfomsg{});
  w.attribute(IFLA_IFNAME, name);
  w.u32(IFLA_MTU, mtu);
  // Set a fixed MAC address. Otherwise the bridge uses its lowest port's, which can change.
  w.attribute(IFLA_ADDRESS, ByteView(mac));
  const auto info = w.begin_nest(IFLA_LINKINFO);
  w.attribute(IFLA_INFO_KIND, std::string_view("bridge"));
  const auto data = w.begin_nest(IFLA_INFO_DATA);
  w.u32(IFLA_BR_FORWARD_DELAY, 0);
  w.u32(IFLA_BR_STP_STATE, 0);
  w.end_nest(data);
  w.end_nest(info);
  return submit(std::move(w), fmt::format("failed to create bridge {}", name));
}

Result<void> Route::add_veth(const VethPair& pair) {
  SKIFF_CHECK(check_name(pair.name));
  SKIFF_CHECK(check_name(pair.peer_name));
  Writer w = route_message(RTM_NEWLINK, kCreate, ifinfomsg{});
  w.attribute(IFLA_IFNAME, pair.name);
  w.u32(IFLA_MTU, pair.mtu);
  const auto info = w.begin_nest(IFLA_LINKINFO);
  w.attribute(IFLA_INFO_KIND, std::string_view("veth"));
  const auto data = w.begin_nest(IFLA_INFO_DATA);
  const auto peer = w.begin_nest(VETH_INFO_PEER);
  w.header(ifinfomsg{});
  w.attribute(IFLA_IFNAME, pair.peer_name);
  w.u32(IFLA_MTU, pair.mtu);
  if (pair.peer_mac) w.attribute(IFLA_ADDRESS, ByteView(*pair.peer_mac));
  if (pair.peer_netns >= 0) w.u32(IFLA_NET_NS_FD, static_cast<std::uint32_t>(pair.peer_netns));
  w.end_nest(peer);
  w.end_nest(data);
  w.end_nest(info);
  return submit(std::move(w), fmt::format("failed to create veth {}", pair.name));
}

Result<void> Route::add_vxlan(std::string_view name, const MacAddress& mac, std::uint16_t port,
                              std::uint32_t mtu) {
  SKIFF_CHECK(check_name(name));
  Writer w = route_message(RTM_NEWLINK, kCreate, ifinfomsg{});
  w.attribute(IFLA_IFNAME, name);
  w.u32(IFLA_MTU, mtu);
  w.attribute(IFLA_ADDRESS, ByteView(mac));
  const auto info = w.begin_nest(IFLA_LINKINFO);
  w.attribute(IFLA_INFO_KIND, std::string_view("vxlan"));
  const auto data = w.begin_nest(IFLA_INFO_DATA);
  w.u8(IFLA_VXLAN_COLLECT_METADATA, 1);
  w.u8(IFLA_VXLAN_LEARNING, 0);
  w.be16(IFLA_VXLAN_PORT, port);
  w.end_nest(data);
  w.end_nest(info);
  return submit(std::move(w), fmt::format("failed to create tunnel {}", name));
}

Result<void> Route::add_wireguard(std::string_view name) {
  SKIFF_CHECK(check_name(name));
  Writer w = route_message(RTM_NEWLINK, kCreate, ifinfomsg{});
  w.attribute(IFLA_IFNAME, name);
  const auto info = w.begin_nest(IFLA_LINKINFO);
  w.attribute(IFLA_INFO_KIND, std::string_view("wireguard"));
  w.end_nest(info);
  return submit(std::move(w), fmt::format("failed to create WireGuard link {}", name));
}

Result<void> Route::change_link(int index, const LinkChange& change) {
  ifinfomsg head{};
  head.ifi_index = index;
  if (change.up) {
    head.ifi_change = IFF_UP;
    head.ifi_flags = *change.up ? IFF_UP : 0;
  }
  Writer w = route_message(RTM_NEWLINK, NLM_F_ACK, head);
  if (change.master) w.u32(IFLA_MASTER, static_cast<std::uint32_t>(*change.master));
  if (change.mtu) w.u32(IFLA_MTU, *change.mtu);
  if (change.mac) w.attribute(IFLA_ADDRESS, ByteView(*change.mac));
  if (change.name) w.attribute(IFLA_IFNAME, std::string_view(*change.name));
  if (change.group) w.u32(IFLA_GROUP, *change.group);
  if (change.alias) {
    w.attribute(IFLA_IFALIAS, ByteView(reinterpret_cast<const std::uint8_t*>(change.alias->data()),
                                       change.alias->size()));
  }
  return submit(std::move(w), fmt::format("failed to change link {}", index));
}

Result<void> Route::delete_link(int index) {
  Writer w = route_message(RTM_DELLINK, NLM_F_ACK, ifinfomsg{.ifi_index = index});
  return submit(std::move(w), fmt::format("failed to delete link {}", index), Code::not_found);
}

Result<void> Route::pin_bridge_port(int port, const MacAddress& mac) {
  // NUD_NOARP means "static".
  const ndmsg neighbour{.ndm_family = AF_BRIDGE,
                        .ndm_ifindex = port,
                        .ndm_state = NUD_NOARP,
                        .ndm_flags = NTF_MASTER};
  Writer entry = route_message(RTM_NEWNEIGH, kReplace, neighbour);
  entry.attribute(NDA_LLADDR, ByteView(mac));
  SKIFF_CHECK(submit(std::move(entry), "failed to configure a bridge port"));
  Writer w =
      route_message(RTM_SETLINK, NLM_F_ACK, ifinfomsg{.ifi_family = AF_BRIDGE, .ifi_index = port});
  const auto options = w.begin_nest(IFLA_PROTINFO);
  w.u8(IFLA_BRPORT_MODE, 1);
  w.u8(IFLA_BRPORT_LEARNING, 0);
  w.u8(IFLA_BRPORT_UNICAST_FLOOD, 0);
  w.end_nest(options);
  return submit(std::move(w), "failed to configure a bridge port");
}

Result<std::vector<LinkAddress>> Route::addresses() {
  Writer w = route_message(RTM_GETADDR, NLM_F_DUMP, ifaddrmsg{});
  SKIFF_TRY(auto reply, send_message(*socket_, w, Until::done, "failed to list addresses"));
  std::vector<LinkAddress> found;
  for (const auto& m : reply.messages) {
    if (m.type != RTM_NEWADDR || m.payload.size() < sizeof(ifaddrmsg)) continue;
    const auto head = read<ifaddrmsg>(m.payload);
    std::optional<IpAddress> local;
    for_each_attribute(ByteView(m.payload).subspan(sizeof head), [&](auto type, ByteView data) {
      // IPv4 point-to-point links put the peer into IFA_ADDRESS; IPv6 has no IFA_LOCAL otherwise.
      if (type == IFA_LOCAL || (type == IFA_ADDRESS && !local)) {
        local = address_from(head.ifa_family, data);
      }
    });
    if (!local) continue;
    found.push_back({static_cast<int>(head.ifa_index), {*local, head.ifa_prefixlen}});
  }
  return found;
}

Result<std::vector<Prefix>> Route::addresses(int link) {
  SKIFF_TRY(const auto all, addresses());
  std::vector<Prefix> found;
  for (const LinkAddress& a : all) {
    if (a.link == link) found.push_back(a.prefix);
  }
  return found;
}

Result<void> Route::add_address(int link, const Prefix& address) {
  Writer w = write_address(RTM_NEWADDR, kCreate, link, address);
  return submit(std::move(w), "failed to add address " + address.to_string(), Code::already_exists);
}

Result<void> Route::delete_address(int link, const Prefix& address) {
  Writer w = write_address(RTM_DELADDR, NLM_F_ACK, link, address);
  return submit(std::move(w), "failed to delete address " + address.to_string());
}

Result<std::vector<RouteEntry>> Route::routes(Discarding discarding) {
  Writer w = route_message(RTM_GETROUTE, NLM_F_DUMP, rtmsg{});
  SKIFF_TRY(auto reply, send_message(*socket_, w, Until::done, "failed to list routes"));
  std::vector<RouteEntry> found;
  for (const auto& m : reply.messages) {
    if (m.type != RTM_NEWROUTE || m.payload.size() < sizeof(rtmsg)) continue;
    const auto h = read<rtmsg>(m.payload);
    // The dump also contains multicast and other families.
    if (h.rtm_family != AF_INET && h.rtm_family != AF_INET6) continue;
    std::uint32_t table = 0;
    auto route = parse_route(h, ByteView(m.payload).subspan(sizeof h), table);
    if (h.rtm_type == RTN_BLACKHOLE) route.discards = "blackhole";
    if (h.rtm_type == RTN_UNREACHABLE) route.discards = "unreachable";
    if (h.rtm_type == RTN_PROHIBIT) route.discards = "prohibit";
    const bool included = discarding == Discarding::include && !route.discards.empty();
    if (table == RT_TABLE_MAIN && (h.rtm_type == RTN_UNICAST || included)) found.push_back(route);
  }
  return found;
}

Result<void> Route::add_route(const RouteEntry& route) {
  Writer w = write_route(RTM_NEWROUTE, kCreate, route);
  return submit(std::move(w), "failed to add route to " + destination_of(route),
                Code::already_exists);
}

Result<void> Route::replace_route(const RouteEntry& route) {
  Writer w = write_route(RTM_NEWROUTE, kReplace, route);
  return submit(std::move(w), "failed to replace route to " + destination_of(route));
}

Result<void> Route::delete_route(const RouteEntry& route) {
  Writer w = write_route(RTM_DELROUTE, NLM_F_ACK, route);
  return submit(std::move(w), "failed to delete route to " + destination_of(route));
}

Result<void> Route::set_neighbour(int link, const IpAddress& address, const MacAddress& mac) {
  ndmsg head{};
  head.ndm_family = family_of(address);
  head.ndm_ifindex = link;
  head.ndm_state = NUD_PERMANENT;
  Writer w = route_message(RTM_NEWNEIGH, kReplace, head);
  w.attribute(NDA_DST, address.view());
  w.attribute(NDA_LLADDR, ByteView(mac));
  return submit(std::move(w), "neighbour " + address.to_string());
}

Result<void> Route::limit_rate(int link, std::uint64_t bits_per_second) {
  // The largest packet that a link hands over at once must fit into the bucket.
  constexpr std::uint64_t kMaxPacket = 64U << 10U, kMaxBytes = 256U << 20U;
  const std::uint64_t bytes_per_second = std::max<std::uint64_t>(bits_per_second / 8, 1);
  const auto burst = static_cast<std::uint32_t>(
      std::clamp(bytes_per_second / 50, kMaxPacket, kMaxBytes));  // 20 ms of it
  tc_tbf_qopt options{};
  options.rate.linklayer = TC_LINKLAYER_ETHERNET;
  options.rate.rate =
      static_cast<std::uint32_t>(std::min<std::uint64_t>(bytes_per_second, ~std::uint32_t{0}));
  options.limit =
      static_cast<std::uint32_t>(std::min(bytes_per_second / 40, kMaxBytes)) + burst;  // 25 ms more

  const tcmsg head{.tcm_ifindex = link, .tcm_handle = 0x10000, .tcm_parent = TC_H_ROOT};
  Writer w = route_message(RTM_NEWQDISC, kReplace, head);
  w.attribute(TCA_KIND, std::string_view("tbf"));
  const auto nest = w.begin_nest(TCA_OPTIONS);
  w.attribute(TCA_TBF_PARMS,
              ByteView(reinterpret_cast<const std::uint8_t*>(&options), sizeof options));
  w.attribute(TCA_TBF_RATE64, ByteView(reinterpret_cast<const std::uint8_t*>(&bytes_per_second),
                                       sizeof bytes_per_second));
  w.u32(TCA_TBF_BURST, burst);
  w.end_nest(nest);
  Result<void> done = submit(std::move(w), "failed to limit the rate of a link");
  if (done || done.error().code != Code::not_found) return done;
  return unavailable("this kernel cannot limit the rate of links: it lacks CONFIG_NET_SCH_TBF");
}

}  // namespace skiff::netlink
