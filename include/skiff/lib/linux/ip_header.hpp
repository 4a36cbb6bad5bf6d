// Address offsets in IPv4 (RFC 791) and IPv6 (RFC 8200) headers, for nftables rules.
#pragma once

#include "skiff/lib/linux/nftables.hpp"

namespace skiff::nft {

struct IpHeader {
  bool v6 = false;
  Family family = Family::ipv4;
  std::uint32_t source = 12, destination = 16, size = 4;  // bytes
  Part part = Part::ipv4;

  // Returns the first register after an address loaded into `first`.
  Reg register_after(Reg first) const noexcept {
    return {static_cast<std::uint8_t>(first.index + size / 4)};
  }
};

inline IpHeader ip_header(bool v6) noexcept {
  return v6 ? IpHeader{true, Family::ipv6, 8, 24, 16, Part::ipv6} : IpHeader{};
}

// Matches if the address at `offset` is (eq) or is not (neq) in the range. Loads the address into
// the registers starting at `scratch`.
inline Rule& match_range(Rule& rule, std::uint32_t offset, const netlink::Prefix& range, Compare op,
                         Reg scratch) {
  const Bytes mask = range.mask();
  Bytes network = mask;
  for (std::size_t i = 0; i < network.size(); ++i) network[i] &= range.address.bytes[i];
  return rule.payload(Base::network, offset, static_cast<std::uint32_t>(mask.size()), scratch)
      .bitwise(scratch, scratch, mask, Bytes(mask.size()))
      .compare(op, scratch, network);
}

}  // namespace skiff::nft
