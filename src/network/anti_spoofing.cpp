#include "anti_spoofing.hpp"

#include <netinet/in.h>

#include "skiff/linux/nftables.hpp"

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

struct Kind {
  const char* name;
  Bytes ether_type;
  std::uint32_t offset, size;  // of the sender's address in the header
  const char* set;
};

// For frames of this kind: port and sender must belong together.
void write_check(nft::Batch& batch, const Kind& kind) {
  Rule known;
  known.meta(Meta::protocol, Reg{0})
      .compare(Compare::eq, Reg{0}, kind.ether_type)
      .meta(Meta::iif, Reg{0})
      .payload(Base::network, kind.offset, kind.size, Reg{1})
      .in_set(kind.set, Reg{0})
      .verdict(kAcceptFrame);
  batch.add_rule("prerouting", known);
  Rule forged;
  forged.meta(Meta::protocol, Reg{0})
      .compare(Compare::eq, Reg{0}, kind.ether_type)
      .verdict(kDrop)
      .comment(kind.name);
  batch.add_rule("prerouting", forged);
}

constexpr std::uint8_t kRouterAdvertisement = 134, kNeighbourAdvertisement = 136, kRedirect = 137;

Rule neighbour_discovery(const Kind& ip6, std::uint8_t type) {
  Rule rule;
  rule.meta(Meta::protocol, Reg{0})
      .compare(Compare::eq, Reg{0}, ip6.ether_type)
      .meta(Meta::l4proto, Reg{0})
      .compare(Compare::eq, Reg{0}, Bytes{IPPROTO_ICMPV6})
      .payload(Base::transport, 0, 1, Reg{0})
      .compare(Compare::eq, Reg{0}, Bytes{type});
  return rule;
}

// Pods may advertise only their own addresses (RFC 4861).
void write_neighbours(nft::Batch& batch, const Kind& ip6) {
  constexpr std::uint32_t kTarget = 8;
  for (const std::uint8_t type : {kRouterAdvertisement, kRedirect}) {
    batch.add_rule("prerouting", neighbour_discovery(ip6, type).verdict(kDrop));
  }
  Rule forged = neighbour_discovery(ip6, kNeighbourAdvertisement);
  forged.payload(Base::transport, kTarget, 2, Reg{0})
      .bitwise(Reg{0}, Reg{0}, Bytes{0xff, 0xc0}, Bytes(2))
      .compare(Compare::neq, Reg{0}, Bytes{0xfe, 0x80})
      .meta(Meta::iif, Reg{0})
      .payload(Base::transport, kTarget, 16, Reg{1})
      .in_set(ip6.set, Reg{0}, true)
      .verdict(kDrop)
      .comment("spoofed neighbor discovery");
  batch.add_rule("prerouting", forged);
}

void write_skeleton(nft::Batch& batch) {
  const Kind ip{"spoofed IPv4 source", {0x08, 0x00}, 12, 4, "senders"};
  const Kind arp{"spoofed ARP sender", {0x08, 0x06}, 14, 4, "senders"};
  const Kind ip6{"spoofed IPv6 source", {0x86, 0xdd}, 8, 16, "senders6"};
  batch.add_table();
  batch.delete_table();
  batch.add_table();
  batch.add_set({.name = "pods", .key = {Part::mark}});
  batch.add_set({.name = "senders", .key = {Part::mark, Part::ipv4}});
  batch.add_set({.name = "senders6", .key = {Part::mark, Part::ipv6}});
  batch.add_chain("prerouting", nft::BaseChain{"filter", nft::Hook::prerouting, nft::kPriorityRaw});
  Rule others;
  others.meta(Meta::iif, Reg{0}).in_set("pods", Reg{0}, true).verdict(kAcceptFrame);
  batch.add_rule("prerouting", others);
  write_check(batch, ip);
  write_check(batch, arp);
  write_neighbours(batch, ip6);
  // Neighbor discovery also uses link-local addresses, which are not routed, and the unspecified
  // address.
  for (const auto& [first, mask] :
       {std::pair{Bytes{0xfe, 0x80}, Bytes{0xff, 0xc0}}, std::pair{Bytes(16), Bytes(16, 0xff)}}) {
    Rule local;
    local.meta(Meta::protocol, Reg{0})
        .compare(Compare::eq, Reg{0}, ip6.ether_type)
        .payload(Base::network, ip6.offset, static_cast<std::uint32_t>(mask.size()), Reg{0})
        .bitwise(Reg{0}, Reg{0}, mask, Bytes(mask.size()))
        .compare(Compare::eq, Reg{0}, first)
        .verdict(kAcceptFrame);
    batch.add_rule("prerouting", local);
  }
  write_check(batch, ip6);
}

nft::Element key_of(const Port& port, const netlink::IpAddress* address) {
  nft::Element element;
  nft::append_mark(element.key, static_cast<std::uint32_t>(port.link));
  if (address != nullptr) nft::append_part(element.key, *address);
  return element;
}

void write_port(nft::Batch& batch, const Port& port, bool there) {
  const auto change = [&](const char* set, const nft::Element& element) {
    if (there) {
      batch.add_elements(set, {&element, 1});
    } else {
      batch.delete_elements(set, {&element, 1});
    }
  };
  for (const netlink::IpAddress& a : port.addresses) {
    change(a.v6 ? "senders6" : "senders", key_of(port, &a));
  }
  change("pods", key_of(port, nullptr));
}

Result<void> commit(nft::Batch batch) {
  SKIFF_TRY(auto socket, netlink::open_socket(netlink::Protocol::netfilter));
  return nft::commit(*socket, std::move(batch));
}

}  // namespace

Result<void> enable_anti_spoofing_all(const std::vector<Port>& ports) {
  nft::Batch batch(nft::Family::bridge, kTable);
  write_skeleton(batch);
  for (const Port& port : ports) write_port(batch, port, true);
  return commit(std::move(batch));
}

Result<void> guard(const Port& port) {
  nft::Batch batch(nft::Family::bridge, kTable);
  write_port(batch, port, true);
  return commit(std::move(batch));
}

Result<void> disable_anti_spoofing(const Port& port) {
  nft::Batch batch(nft::Family::bridge, kTable);
  write_port(batch, port, false);
  return commit(std::move(batch));
}

}  // namespace skiff::network
