#include "anti_spoofing.hpp"

#include <netinet/in.h>

#include <algorithm>

#include "addresses.hpp"

namespace skiff::network {
namespace {

using netlink::Bytes;
using nft::Base;
using nft::Compare;
using nft::Meta;
using nft::Part;
using nft::Reg;
using nft::Rule;

constexpr const char* kTable = "skiff-guard";
const nft::Verdict kAcceptFrame{nft::Verdict::Type::accept, ""};
const nft::Verdict kDrop{nft::Verdict::Type::drop, ""};

constexpr std::uint16_t kEtherIpv4 = 0x0800, kEtherArp = 0x0806, kEtherIpv6 = 0x86dd;
constexpr std::uint8_t kRouterSolicitation = 133, kNeighborSolicitation = 135,
                       kNeighborAdvertisement = 136, kRedirect = 137;

// An address field in a frame.
struct Field {
  Base base;
  std::uint32_t offset, size;
};
constexpr Field kSourceMac{Base::link, 6, 6};
constexpr Field kArpSenderMac{Base::network, 8, 6}, kArpSender{Base::network, 14, 4};
constexpr Field kIpv4Source{Base::network, 12, 4}, kIpv6Source{Base::network, 8, 16};

Rule from_pod(Compare op) {
  return Rule()
      .meta(Meta::iifname, Reg{0})
      .compare(op, Reg{0}, Bytes(kHostInterfacePrefix.begin(), kHostInterfacePrefix.end()));
}

// Reads the Ethernet header, because `meta protocol` skips a VLAN tag.
Rule frame_of(std::uint16_t type) {
  const Bytes value{static_cast<std::uint8_t>(type >> 8U), static_cast<std::uint8_t>(type)};
  return Rule().payload(Base::link, 12, 2, Reg{0}).compare(Compare::eq, Reg{0}, value);
}

Rule icmpv6(std::uint8_t first, std::uint8_t last) {
  return frame_of(kEtherIpv6)
      .meta(Meta::l4proto, Reg{0})
      .compare(Compare::eq, Reg{0}, Bytes{IPPROTO_ICMPV6})
      .payload(Base::transport, 0, 1, Reg{0})
      .compare(Compare::gte, Reg{0}, Bytes{first})
      .compare(Compare::lte, Reg{0}, Bytes{last});
}

// Matches if `set` pairs the frame's port with the address in `field`.
Rule match_port_address(Rule rule, const Field& field, const char* set, bool inverted = false) {
  return rule.meta(Meta::iifname, Reg{0})
      .payload(field.base, field.offset, field.size, Reg{4})
      .in_set(set, Reg{0}, inverted);
}

// The same for the target of a neighbor advertisement, at offset 8. nft(8) has no name for that
// field, and cannot load its listing of a raw one. It attributes a load only to its first register,
// so loading from one word earlier makes it list the placeholder, the source address, instead.
Rule match_port_target(Rule rule) {
  return rule.payload(kIpv6Source.base, kIpv6Source.offset, kIpv6Source.size, Reg{5})
      .payload(Base::transport, 4, 20, Reg{4})
      .meta(Meta::iifname, Reg{1})
      .in_set("neighbors", Reg{1});
}

Rule for_host(Rule rule, Compare op) {
  return rule.meta(Meta::pkttype, Reg{0}).compare(op, Reg{0}, Bytes{0});
}

// Only UDP: an IGMP or MLD query would make the bridge withhold neighbor solicitations from pods.
Rule udp_from_multicast_group(Rule rule) {
  return rule.meta(Meta::iifgroup, Reg{0})
      .compare_u32(Compare::eq, Reg{0}, kMulticastGroup)
      .meta(Meta::l4proto, Reg{0})
      .compare(Compare::eq, Reg{0}, Bytes{IPPROTO_UDP});
}

// Matches the destinations from 224.0.0.0 or ff00:: on, which includes 255.255.255.255.
Rule multicast_from_own_address(bool v6) {
  const Field& source = v6 ? kIpv6Source : kIpv4Source;
  Bytes lowest(source.size);
  lowest.front() = v6 ? 0xff : 224;
  const Rule udp = udp_from_multicast_group(frame_of(v6 ? kEtherIpv6 : kEtherIpv4));
  return match_port_address(udp, source, v6 ? "neighbors" : "senders")
      .payload(source.base, source.offset + source.size, source.size, Reg{0})
      .compare(Compare::gte, Reg{0}, lowest);
}

void write_routed_range(nft::Batch& batch, const RoutedRange& range) {
  const nft::IntervalSet family{range.v6 ? Part::ipv6 : Part::ipv4, {}};
  Bytes port;
  nft::append_ifname(port, range.port);
  const auto accept = [&](Rule rule, const Field& source) {
    rule.meta(Meta::iifname, Reg{0})
        .compare(Compare::eq, Reg{0}, port)
        .payload(source.base, source.offset, source.size, Reg{0})
        .compare(Compare::gte, Reg{0}, family.encode(range.addresses.first))
        .compare(Compare::lte, Reg{0}, family.encode(range.addresses.last));
    batch.add_rule("routed", rule.verdict(kAcceptFrame));
  };
  accept(for_host(frame_of(range.v6 ? kEtherIpv6 : kEtherIpv4), Compare::eq),
         range.v6 ? kIpv6Source : kIpv4Source);
  // A pod that has such an address itself also asks for its gateway from it.
  if (!range.v6) accept(match_port_address(frame_of(kEtherArp), kArpSenderMac, "macs"), kArpSender);
}

void write_prerouting(nft::Batch& batch) {
  batch.add_chain("prerouting", nft::BaseChain{"filter", nft::Hook::prerouting, nft::kPriorityRaw});
  const auto add = [&](Rule rule, const nft::Verdict& verdict, const char* comment) {
    batch.add_rule("prerouting", rule.verdict(verdict).comment(comment));
  };
  add(from_pod(Compare::neq), kAcceptFrame, "not from a pod");
  add(match_port_address(Rule(), kSourceMac, "macs", true), kDrop, "spoofed MAC address");
  add(match_port_address(match_port_address(frame_of(kEtherArp), kArpSenderMac, "macs"), kArpSender,
                         "senders"),
      kAcceptFrame, "ARP for the pod's own addresses");
  // RFC 4861.
  add(match_port_address(icmpv6(kNeighborSolicitation, kNeighborSolicitation), kIpv6Source,
                         "neighbors"),
      kAcceptFrame, "neighbor solicitation");
  const Rule advertisement = icmpv6(kNeighborAdvertisement, kNeighborAdvertisement);
  add(match_port_target(match_port_address(advertisement, kIpv6Source, "neighbors")), kAcceptFrame,
      "the pod's own neighbor advertisement; the second saddr stands for the target");
  add(icmpv6(kRouterSolicitation, kRedirect), kDrop, "other neighbor discovery");
  add(match_port_address(for_host(frame_of(kEtherIpv4), Compare::eq), kIpv4Source, "senders"),
      kAcceptFrame, "");
  add(match_port_address(for_host(frame_of(kEtherIpv6), Compare::eq), kIpv6Source, "senders6"),
      kAcceptFrame, "");
  for (const bool v6 : {false, true})
    add(multicast_from_own_address(v6), kAcceptFrame, "multicast");
  add(Rule(), {nft::Verdict::Type::jump, "routed"}, "subnets that the host routes to a pod");
  add(Rule(), kDrop, "not for the gateway, spoofed source, VLAN tag or unknown protocol");
}

// The address that the kernel derives from a MAC address (RFC 4291, appendix A).
netlink::IpAddress link_local_of(const netlink::MacAddress& m) {
  const auto first = static_cast<std::uint8_t>(m[0] ^ 2U);
  return {true, {0xfe, 0x80, 0, 0, 0, 0, 0, 0, first, m[1], m[2], 0xff, 0xfe, m[3], m[4], m[5]}};
}

void write_port(nft::Batch& batch, const Port& port, bool add) {
  const auto change = [&](const char* set, netlink::ByteView address) {
    nft::Element element;
    nft::append_ifname(element.key, port.name);
    element.key.insert(element.key.end(), address.begin(), address.end());
    if (add) {
      batch.add_elements(set, {&element, 1});
    } else {
      batch.delete_elements(set, {&element, 1});
    }
  };
  const netlink::MacAddress mac = mac_of(port.addresses.front());
  Bytes padded;
  nft::append_mac(padded, mac);
  change("macs", padded);
  for (const netlink::IpAddress& a : port.addresses) {
    change(a.v6 ? "senders6" : "senders", a.view());
    if (!a.v6) continue;
    change("neighbors", a.view());
    change("neighbors", link_local_of(mac).view());
  }
}

}  // namespace

std::vector<RoutedRange> routed_ranges(const KernelState& kernel, const std::vector<Port>& ports,
                                       std::vector<Prefix> reserved) {
  for (const netlink::LinkAddress& own : kernel.addresses)
    reserved.push_back(host_prefix(own.prefix.address));
  reserved.push_back(*Prefix::parse("127.0.0.0/8"));
  std::vector<RoutedRange> out;
  for (const netlink::RouteEntry& route : kernel.routes) {
    if (!route.gateway) continue;
    const IpAddress& via = *route.gateway;
    const auto port = std::ranges::find_if(
        ports, [&](const Port& p) { return std::ranges::count(p.addresses, via) != 0; });
    if (port == ports.end()) continue;
    const Prefix everything{IpAddress{via.v6, {}}, 0};
    const Prefix subnet = route.destination.value_or(everything);
    nft::Intervals holes;
    const auto exclude = [&](const Prefix& range) {
      if (range.address.v6 == via.v6) holes.push_back(nft::interval_of(range));
    };
    std::ranges::for_each(reserved, exclude);
    for (const netlink::RouteEntry& other : kernel.routes) {
      if (!other.destination && (!other.gateway || other.gateway->v6 != via.v6)) continue;
      const Prefix to = other.destination.value_or(everything);
      // Of the routes to one destination, the kernel lists the best first.
      if (to.length > subnet.length || (to == subnet && &other < &route)) exclude(to);
    }
    for (const nft::Interval& rest :
         nft::subtract_intervals(nft::interval_of(subnet), std::move(holes)))
      out.push_back({port->name, via.v6, rest});
  }
  return out;
}

nft::Batch anti_spoofing_table(const std::vector<Port>& ports,
                               const std::vector<RoutedRange>& routed) {
  nft::Batch batch(nft::Family::bridge, kTable);
  batch.replace_table();
  batch.add_set({.name = "macs", .key = {Part::ifname, Part::mac}});
  batch.add_set({.name = "senders", .key = {Part::ifname, Part::ipv4}});
  batch.add_set({.name = "senders6", .key = {Part::ifname, Part::ipv6}});
  batch.add_set({.name = "neighbors", .key = {Part::ifname, Part::ipv6}});
  batch.add_chain("routed");
  for (const RoutedRange& range : routed) write_routed_range(batch, range);
  write_prerouting(batch);
  // Frames for the gateway pass, because br_netfilter bridges them to a pod after DNAT.
  batch.add_chain("forward", nft::BaseChain{"filter", nft::Hook::forward, nft::kPriorityRaw});
  batch.add_rule("forward",
                 udp_from_multicast_group(Rule())
                     .meta(Meta::oifgroup, Reg{0})
                     .compare_u32(Compare::eq, Reg{0}, kMulticastGroup)
                     .meta(Meta::oifname, Reg{0})
                     .payload(kSourceMac.base, kSourceMac.offset, kSourceMac.size, Reg{4})
                     .in_set("macs", Reg{0}, true)
                     .verdict(kAcceptFrame)
                     .comment("multicast to the other pods that no NetworkPolicy selects"));
  batch.add_rule("forward", for_host(from_pod(Compare::eq), Compare::neq)
                                .verdict(kDrop)
                                .comment("ARP and neighbor discovery do not reach other pods"));
  batch.add_chain("output", nft::BaseChain{"filter", nft::Hook::output, nft::kPriorityRaw});
  batch.add_rule("output",
                 icmpv6(kRedirect, kRedirect)
                     .meta(Meta::oifname, Reg{0})
                     .compare(Compare::eq, Reg{0},
                              Bytes(kHostInterfacePrefix.begin(), kHostInterfacePrefix.end()))
                     .verdict(kDrop)
                     .comment("pods must not be redirected to a direct path"));
  for (const Port& port : ports) write_port(batch, port, true);
  return batch;
}

nft::Batch replace_routed_ranges(const std::vector<RoutedRange>& routed) {
  nft::Batch batch(nft::Family::bridge, kTable);
  batch.flush_chain("routed");
  for (const RoutedRange& range : routed) write_routed_range(batch, range);
  return batch;
}

nft::Batch allow_port(const Port& port) {
  nft::Batch batch(nft::Family::bridge, kTable);
  write_port(batch, port, true);
  return batch;
}

nft::Batch remove_port(const Port& port) {
  nft::Batch batch(nft::Family::bridge, kTable);
  write_port(batch, port, false);
  return batch;
}

}  // namespace skiff::network
