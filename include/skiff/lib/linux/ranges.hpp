// Cluster CIDRs: a single one, or one per IP family (dual-stack, KEP-563).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/linux/netlink.hpp"

namespace skiff::netlink {

struct Ranges {
  std::vector<Prefix> list;  // the primary family comes first

  Ranges() = default;
  Ranges(const Prefix& only) : list{only} {}  // NOLINT(google-explicit-constructor)

  // Parses "10.42.0.0/16" or "10.42.0.0/16,fd00:42::/56". Fails with Code::invalid otherwise,
  // including for two CIDRs of one family.
  static Result<Ranges> parse(std::string_view text);

  bool empty() const noexcept { return list.empty(); }
  // The range of a family; null when there is none.
  const Prefix* of(bool v6) const noexcept;
  bool contains(const IpAddress& address) const noexcept;
  std::string to_string() const;
  bool operator==(const Ranges&) const = default;
};

// Returns the n-th address of a range; 0 is the network address.
IpAddress nth_address(const Prefix& range, std::uint64_t n) noexcept;

}  // namespace skiff::netlink
