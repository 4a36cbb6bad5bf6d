// Sources: linux/netfilter/nf_tables.h, nf_tables_compat.h and the xt_*.h headers of the matches.
#include "firewall/evaluator.hpp"

// The kernel's headers define the same names unless this one comes first.
#include <netinet/in.h>
// Kernel headers.
#include <linux/netfilter.h>
#include <linux/netfilter/nf_conntrack_common.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nf_tables_compat.h>
#include <linux/netfilter/xt_addrtype.h>
#include <linux/netfilter/xt_conntrack.h>
#include <linux/netfilter/xt_multiport.h>
#include <linux/netfilter/xt_tcpudp.h>
#include <net/if.h>

#include <algorithm>
#include <cstring>

#include "skiff/lib/linux/ip_header.hpp"

namespace skiff::firewall {
namespace {

using netlink::Bytes;
using netlink::ByteView;
using nft::Attributes;

constexpr std::uint16_t kSourcePort = 40'000;
constexpr std::uint8_t kSyn = 0x02;

template <class T>
T match_info(ByteView bytes) {
  T info{};
  if (!bytes.empty()) std::memcpy(&info, bytes.data(), std::min(sizeof info, bytes.size()));
  return info;
}

template <class Info>
bool matches_ports(const Info& info, std::uint16_t port) {
  const bool source = info.spts[0] <= kSourcePort && kSourcePort <= info.spts[1];
  const bool destination = info.dpts[0] <= port && port <= info.dpts[1];
  return source != ((info.invflags & XT_TCP_INV_SRCPT) != 0) &&
         destination != ((info.invflags & XT_TCP_INV_DSTPT) != 0);
}

bool matches_multiport(const xt_multiport_v1& info, std::uint16_t port) {
  bool found = false;
  for (std::size_t i = 0; i < std::min<std::size_t>(info.count, XT_MULTI_PORTS); ++i) {
    const std::uint16_t first = info.ports[i];
    if (info.pflags[i] != 0 && i + 1 < XT_MULTI_PORTS) ++i;
    found = found || (first <= port && port <= info.ports[i]);
  }
  return info.flags != XT_MULTIPORT_SOURCE && found != (info.invert != 0);
}

// An iptables match.
bool matches_extension(const Attributes& match, const Packet& packet) {
  const std::string name = match.text(NFTA_MATCH_NAME);
  const ByteView bytes = match.bytes(NFTA_MATCH_INFO);
  if (name == "udp") return matches_ports(match_info<xt_udp>(bytes), packet.port);
  if (name == "tcp") {
    const auto info = match_info<xt_tcp>(bytes);
    const bool flags = (kSyn & info.flg_mask) == info.flg_cmp;
    return matches_ports(info, packet.port) && info.option == 0 &&
           flags != ((info.invflags & XT_TCP_INV_FLAGS) != 0);
  }
  if (name == "multiport") {
    return matches_multiport(match_info<xt_multiport_v1>(bytes), packet.port);
  }
  if (name == "conntrack") {
    const auto info = match_info<xt_conntrack_mtinfo2>(bytes);
    const unsigned state = nft::kCtNew | (packet.dnat ? XT_CONNTRACK_STATE_DNAT : 0U);
    return (info.match_flags & ~XT_CONNTRACK_STATE_ALIAS) == XT_CONNTRACK_STATE &&
           ((info.state_mask & state) != 0) != ((info.invert_flags & XT_CONNTRACK_STATE) != 0);
  }
  if (name == "addrtype") {
    const auto info = match_info<xt_addrtype_info_v1>(bytes);
    const unsigned type = packet.hook == nft::Hook::input ? XT_ADDRTYPE_LOCAL : XT_ADDRTYPE_UNICAST;
    return info.source == 0 &&
           ((info.dest & type) != 0) != ((info.flags & XT_ADDRTYPE_INVERT_DEST) != 0);
  }
  return name == "comment";
}

Bytes host_word(std::uint32_t value) {
  Bytes bytes;
  nft::append_mark(bytes, value);
  return bytes;
}

// Returns nothing for unsupported keys.
Bytes meta_value(std::uint32_t key, const Packet& packet) {
  const bool v6 = packet.source.v6;
  const std::string& link = key == NFT_META_IIFNAME || key == NFT_META_IIF ? packet.in : packet.out;
  if (key == NFT_META_IIFNAME || key == NFT_META_OIFNAME) {
    Bytes name(link.begin(), link.end());
    name.resize(IFNAMSIZ);
    return name;
  }
  if (key == NFT_META_IIF || key == NFT_META_OIF) return host_word(::if_nametoindex(link.c_str()));
  if (key == NFT_META_L4PROTO) return {packet.protocol};
  if (key == NFT_META_NFPROTO) return {static_cast<std::uint8_t>(nft::ip_header(v6).family)};
  if (key == NFT_META_PROTOCOL) return v6 ? Bytes{0x86, 0xdd} : Bytes{0x08, 0x00};
  if (key == NFT_META_MARK || key == NFT_META_PKTTYPE) return host_word(0);
  return {};
}

Bytes payload_value(const Attributes& payload, const Packet& packet) {
  Bytes header(40);
  const std::uint32_t base = payload.number(NFTA_PAYLOAD_BASE);
  if (base == NFT_PAYLOAD_NETWORK_HEADER) {
    const nft::IpHeader ip = nft::ip_header(packet.source.v6);
    header[ip.v6 ? 6 : 9] = packet.protocol;
    std::ranges::copy(packet.source.view(), header.begin() + ip.source);
    std::ranges::copy(packet.destination.view(), header.begin() + ip.destination);
  } else if (base == NFT_PAYLOAD_TRANSPORT_HEADER) {
    for (const auto& [offset, port] : {std::pair(0U, kSourcePort), std::pair(2U, packet.port)}) {
      header[offset] = static_cast<std::uint8_t>(port >> 8U);
      header[offset + 1] = static_cast<std::uint8_t>(port);
    }
    header[13] = kSyn;
  } else {
    return {};
  }
  const std::uint32_t offset = payload.number(NFTA_PAYLOAD_OFFSET);
  const std::uint32_t length = payload.number(NFTA_PAYLOAD_LEN);
  if (std::size_t{offset} + length > header.size()) return {};
  return {header.begin() + offset, header.begin() + offset + length};
}

class Evaluator {
 public:
  Evaluator(netlink::Socket& socket, const HostTable& table, const Packet& packet)
      : socket_(socket), table_(table), packet_(packet) {}

  // Returns NF_ACCEPT, NF_DROP or NFT_RETURN. The kernel rejects loops and deep nesting.
  int run_chain(const HostChain& chain) {
    for (const Bytes& rule : chain.rules) {
      if (++steps_ > kMaxSteps) return NF_ACCEPT;
      const Step step = run_rule(Attributes::of_message(rule));
      if (step.code == NF_ACCEPT || step.code == NF_DROP || step.code == NFT_RETURN) {
        return step.code;
      }
      const auto target = table_.chains.find(step.chain);
      if (target == table_.chains.end()) continue;
      const int code = run_chain(target->second);
      if (code != NFT_RETURN || step.code == NFT_GOTO) return code;
    }
    return NFT_RETURN;
  }

 private:
  static constexpr std::size_t kMaxSteps = 200'000;
  struct Step {
    int code = NFT_CONTINUE;
    std::string chain;
  };
  static Step proceed_if(bool matches) { return {matches ? NFT_CONTINUE : NFT_BREAK, ""}; }

  // Empty if out of range.
  std::span<std::uint8_t> registers(std::size_t number, std::size_t length) {
    const std::size_t offset = number <= NFT_REG_4 ? number * 16 : (number - 4) * 4;
    if (offset + length > registers_.size()) return {};
    return std::span(registers_).subspan(offset, length);
  }

  Step store(std::uint32_t number, ByteView value) {
    const auto target = registers(number, (value.size() + 3) / 4 * 4);
    if (target.empty()) return proceed_if(false);
    std::ranges::fill(target, 0);
    std::ranges::copy(value, target.begin());
    return {};
  }

  // A value or a verdict.
  Step store_data(std::uint32_t number, const Attributes& data) {
    if (number != NFT_REG_VERDICT) return store(number, data.bytes(NFTA_DATA_VALUE));
    const Attributes verdict = data.nested(NFTA_DATA_VERDICT);
    return {static_cast<int>(verdict.number(NFTA_VERDICT_CODE)), verdict.text(NFTA_VERDICT_CHAIN)};
  }

  std::strong_ordering compare(std::uint32_t number, const Attributes& data) {
    const ByteView right = data.bytes(NFTA_DATA_VALUE), left = registers(number, right.size());
    return std::lexicographical_compare_three_way(left.begin(), left.end(), right.begin(),
                                                  right.end());
  }

  Step run_cmp(const Attributes& a) {
    const auto order = compare(a.number(NFTA_CMP_SREG), a.nested(NFTA_CMP_DATA));
    // In the order of enum nft_cmp_ops.
    const std::array results{std::is_eq(order),   std::is_neq(order), std::is_lt(order),
                             std::is_lteq(order), std::is_gt(order),  std::is_gteq(order)};
    const std::uint32_t op = a.number(NFTA_CMP_OP);
    return proceed_if(op < results.size() && results[op]);
  }

  Step run_range(const Attributes& a) {
    const std::uint32_t from = a.number(NFTA_RANGE_SREG);
    const bool inside = std::is_gteq(compare(from, a.nested(NFTA_RANGE_FROM_DATA))) &&
                        std::is_lteq(compare(from, a.nested(NFTA_RANGE_TO_DATA)));
    return proceed_if(inside == (a.number(NFTA_RANGE_OP) == NFT_RANGE_EQ));
  }

  Step run_bitwise(const Attributes& a) {
    const ByteView mask = a.nested(NFTA_BITWISE_MASK).bytes(NFTA_DATA_VALUE);
    const ByteView flip = a.nested(NFTA_BITWISE_XOR).bytes(NFTA_DATA_VALUE);
    const ByteView from =
        registers(a.number(NFTA_BITWISE_SREG), std::min(mask.size(), flip.size()));
    Bytes value(from.size());
    for (std::size_t i = 0; i < value.size(); ++i) {
      value[i] = static_cast<std::uint8_t>((from[i] & mask[i]) ^ flip[i]);
    }
    return store(a.number(NFTA_BITWISE_DREG), value);
  }

  Step run_lookup(const Attributes& a) {
    nft::Query request{NFT_MSG_GETSET,
                       static_cast<std::uint8_t>(table_.family),
                       false,
                       table_.name,
                       a.text(NFTA_LOOKUP_SET),
                       {}};
    const auto set = nft::query(socket_, request);
    if (!set || set->empty()) return proceed_if(false);
    request.type = NFT_MSG_GETSETELEM;
    request.key = registers(a.number(NFTA_LOOKUP_SREG),
                            Attributes::of_message(set->front().payload).number(NFTA_SET_KEY_LEN));
    const auto found = nft::query(socket_, request);
    if (!found) return proceed_if(false);
    if (found->empty() || !a.has(NFTA_LOOKUP_DREG)) {
      return proceed_if(found->empty() == ((a.number(NFTA_LOOKUP_FLAGS) & NFT_LOOKUP_F_INV) != 0));
    }
    const auto elements =
        Attributes::of_message(found->front().payload).list(NFTA_SET_ELEM_LIST_ELEMENTS);
    if (elements.empty()) return proceed_if(false);
    return store_data(a.number(NFTA_LOOKUP_DREG), elements.front().nested(NFTA_SET_ELEM_DATA));
  }

  Step run_ct(const Attributes& a) {
    if (!a.has(NFTA_CT_DREG)) return {};
    const std::uint32_t key = a.number(NFTA_CT_KEY),
                        status = packet_.dnat ? unsigned{IPS_DST_NAT} : 0U;
    if (key != NFT_CT_STATE && key != NFT_CT_STATUS) return proceed_if(false);
    return store(a.number(NFTA_CT_DREG), host_word(key == NFT_CT_STATE ? nft::kCtNew : status));
  }

  Step run_expression(const std::string& name, const Attributes& a) {
    if (name == "cmp") return run_cmp(a);
    if (name == "range") return run_range(a);
    if (name == "bitwise") return run_bitwise(a);
    if (name == "lookup") return run_lookup(a);
    if (name == "ct") return run_ct(a);
    if (name == "match") return proceed_if(matches_extension(a, packet_));
    if (name == "payload") return store(a.number(NFTA_PAYLOAD_DREG), payload_value(a, packet_));
    if (name == "meta" && a.has(NFTA_META_DREG)) {
      return store(a.number(NFTA_META_DREG), meta_value(a.number(NFTA_META_KEY), packet_));
    }
    if (name == "immediate") {
      return store_data(a.number(NFTA_IMMEDIATE_DREG), a.nested(NFTA_IMMEDIATE_DATA));
    }
    if (name == "reject" || (name == "target" && a.text(NFTA_TARGET_NAME) == "REJECT")) {
      return {NF_DROP, ""};
    }
    return proceed_if(name == "counter" || name == "log" || name == "meta" || name == "target");
  }

  Step run_rule(const Attributes& rule) {
    for (const Attributes& e : rule.list(NFTA_RULE_EXPRESSIONS)) {
      Step step = run_expression(e.text(NFTA_EXPR_NAME), e.nested(NFTA_EXPR_DATA));
      if (step.code != NFT_CONTINUE) return step;
    }
    return {};
  }

  netlink::Socket& socket_;
  const HostTable& table_;
  const Packet& packet_;
  std::array<std::uint8_t, 80> registers_{};  // the verdict register, then 64 bytes of data
  std::size_t steps_ = 0;
};

}  // namespace

Result<std::vector<HostTable>> read_host_tables(netlink::Socket& socket) {
  SKIFF_TRY(const auto listed, nft::query(socket, {.type = NFT_MSG_GETTABLE, .dump = true}));
  std::vector<HostTable> tables;
  for (const netlink::Message& message : listed) {
    const Attributes a = Attributes::of_message(message.payload);
    const std::uint8_t family = message.payload.at(0);
    HostTable table{static_cast<nft::Family>(family), a.text(NFTA_TABLE_NAME), {}};
    const bool ip = family == NFPROTO_INET || family == NFPROTO_IPV4 || family == NFPROTO_IPV6;
    const bool dormant = (a.number(NFTA_TABLE_FLAGS) & NFT_TABLE_F_DORMANT) != 0;
    if (!ip || dormant || table.name.starts_with("skiff-")) continue;
    SKIFF_TRY(const auto chains, nft::query(socket, {NFT_MSG_GETCHAIN, family, true, "", "", {}}));
    bool filters = false;
    for (const netlink::Message& m : chains) {
      const Attributes c = Attributes::of_message(m.payload);
      if (c.text(NFTA_CHAIN_TABLE) != table.name) continue;
      HostChain& chain = table.chains[c.text(NFTA_CHAIN_NAME)];
      if (c.text(NFTA_CHAIN_TYPE) != "filter") continue;
      chain.hook = c.nested(NFTA_CHAIN_HOOK).number(NFTA_HOOK_HOOKNUM);
      chain.drop_policy = c.number(NFTA_CHAIN_POLICY) == NF_DROP;
      filters = filters || chain.hook == NF_INET_LOCAL_IN || chain.hook == NF_INET_FORWARD;
    }
    if (!filters) continue;
    SKIFF_TRY(auto rules, nft::query(socket, {NFT_MSG_GETRULE, family, true, table.name, "", {}}));
    for (netlink::Message& m : rules) {
      const std::string chain = Attributes::of_message(m.payload).text(NFTA_RULE_CHAIN);
      table.chains[chain].rules.push_back(std::move(m.payload));
    }
    tables.push_back(std::move(table));
  }
  return tables;
}

Decision evaluate(netlink::Socket& socket, const HostTable& table, const HostChain& chain,
                  const Packet& packet) {
  const int code = Evaluator(socket, table, packet).run_chain(chain);
  if (code == NF_DROP) return Decision::drop_by_rule;
  return code == NFT_RETURN && chain.drop_policy ? Decision::drop_by_policy : Decision::accept;
}

}  // namespace skiff::firewall
