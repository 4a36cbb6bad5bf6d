// Expression sequences shared by several nftables rules.
#pragma once

#include <cstdint>
#include <string>

#include "nftables/ruleset.hpp"
#include "skiff/lib/linux/ip_header.hpp"

namespace skiff::proxy {

using nft::Base;
using nft::Compare;
using nft::Meta;
using nft::Reg;
using nft::Rule;
using nft::Verdict;

using nft::IpHeader;

inline constexpr std::uint32_t kDestinationPort = 2;  // in the headers of TCP, UDP and SCTP
inline constexpr std::uint32_t kTypeLocal = 2;        // RTN_LOCAL

// Masquerade flags in frontend map elements.
inline constexpr std::uint8_t kMasqueradeAll = 1;   // every client
inline constexpr std::uint8_t kMasqueradeNode = 2;  // the node itself

// The bytes of a 32-bit register.
netlink::Bytes word(std::uint32_t v);
// The register kFlags. A `target_port` other than 0 replaces the ports in the pool. It has no
// register of its own, because nft(8) knows no type with more than five parts.
netlink::Bytes flags_word(std::uint16_t target_port, std::uint8_t flags);

// Register assignments. An IPv6 address takes four registers, an IPv4 address one.
inline constexpr Reg kKey{0};        // frontend map key: up to six registers
inline constexpr Reg kFrontend{5};   // that map's value: an unused word (see look_up_frontend),
inline constexpr Reg kPool{6};       //   the pool,
inline constexpr Reg kCount{7};      //   its size; replaced by the random index,
inline constexpr Reg kAffinity{8};   //   seconds,
inline constexpr Reg kFlags{9};      //   see flags_word()
inline constexpr Reg kPoolIndex{9};  // in pickers: the pool and the random index
inline constexpr Reg kTarget{11};    // the endpoint's address and port
// With affinity: the pool again, and the endpoint. nft 1.0 fails to load a rule that stores a field
// after an IPv6 address, so the port comes first.
inline constexpr Reg kSticky{10}, kStickyPort{11}, kStickyAddress{12};
inline constexpr Reg kScratch{12};  // where no endpoint is needed

// kKey.. = destination address, protocol, destination port.
Rule& load_frontend(Rule& rule, const IpHeader& ip);
// kKey.. = protocol, destination port; only for packets to one of this machine's addresses.
Rule& load_node_port(Rule& rule);
// kFrontend.. = the value in the map for packets of that kind.
//
// nft(8), and firewalld through its library, abort on a rule that uses a map's value as part of a
// key, because they do not know its length. They attribute the value only to its first register. So
// that register is not used in keys, and the others are loaded with placeholders of the right
// length, which the lookup overwrites. `nft list` shows the placeholders: "meta mark".
Rule& look_up_frontend(Rule& rule, const IpHeader& ip, FrontendKind frontend);
// Repeats that lookup, to match the frontends that have a target port, and to load it into kFlags.
Rule& load_target_port(Rule& rule, const IpHeader& ip, FrontendKind frontend);
// These three overwrite only kScratch.
Rule& mark_for_masquerade(Rule& rule);
Rule& only_new(Rule& rule);
Rule& from_this_node(Rule& rule, bool is_local);

inline Verdict jump(std::string chain) { return {Verdict::Type::jump, std::move(chain)}; }
inline Verdict go_to(std::string chain) { return {Verdict::Type::go, std::move(chain)}; }
inline Verdict drop() { return {Verdict::Type::drop, ""}; }
inline Verdict ret() { return {Verdict::Type::ret, ""}; }

}  // namespace skiff::proxy
