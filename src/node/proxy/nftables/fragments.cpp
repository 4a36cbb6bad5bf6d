#include "nftables/fragments.hpp"

namespace skiff::proxy {

netlink::Bytes word(std::uint32_t v) {
  netlink::Bytes b;
  nft::append_mark(b, v);
  return b;
}

netlink::Bytes flags_word(std::uint16_t target_port, std::uint8_t flags) {
  netlink::Bytes b;
  nft::append_port(b, target_port);
  b[2] = flags;
  return b;
}

Rule& load_frontend(Rule& rule, const IpHeader& ip) {
  const Reg protocol = ip.register_after(kKey);
  return rule.payload(Base::network, ip.destination, ip.size, kKey)
      .meta(Meta::l4proto, protocol)
      .payload(Base::transport, kDestinationPort, 2,
               Reg{static_cast<std::uint8_t>(protocol.index + 1)});
}

Rule& load_node_port(Rule& rule) {
  return rule.destination_type(Reg{0})
      .compare_u32(Compare::eq, Reg{0}, kTypeLocal)
      .meta(Meta::l4proto, Reg{0})
      .payload(Base::transport, kDestinationPort, 2, Reg{1});
}

Rule& mark_for_masquerade(Rule& rule) {
  return rule.meta(Meta::mark, kScratch)
      .bitwise(kScratch, kScratch, word(~kMasqueradeMark), word(kMasqueradeMark))
      .set_meta(Meta::mark, kScratch);
}

Rule& only_new(Rule& rule) {
  return rule.ct_state(kScratch)
      .bitwise(kScratch, kScratch, word(nft::kCtNew), word(0))
      .compare_u32(Compare::neq, kScratch, 0);
}

Rule& look_up_frontend(Rule& rule, const IpHeader& ip, FrontendKind frontend) {
  if (by_node_port(frontend)) {
    load_node_port(rule);
  } else {
    load_frontend(rule, ip);
  }
  for (const Reg reg : {kPool, kCount, kAffinity, kFlags}) rule.meta(Meta::mark, reg);
  return rule.map(name_of(frontend), kKey, kFrontend);
}

Rule& load_target_port(Rule& rule, const IpHeader& ip, FrontendKind frontend) {
  return (by_node_port(frontend) ? load_node_port(rule) : load_frontend(rule, ip))
      .payload(Base::transport, kDestinationPort, 2, kFlags)  // a placeholder
      .map(name_of(frontend), kKey, kFrontend)
      .compare(Compare::neq, kFlags, netlink::Bytes(2));
}

Rule& from_this_node(Rule& rule, bool is_local) {
  return rule.source_type(kScratch).compare_u32(is_local ? Compare::eq : Compare::neq, kScratch,
                                                kTypeLocal);
}

}  // namespace skiff::proxy
