#include "addresses.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::network {

using netlink::IpAddress;

Result<AddressPool> AddressPool::create(const netlink::Prefix& prefix) {
  constexpr std::uint8_t kMaxBits = 32;  // host bits in use: more than any node needs
  const bool v6 = prefix.address.v6;
  if (v6 ? prefix.length > 126 : prefix.length > 30 || prefix.length < 8) {
    return Error{Code::invalid,
                 fmt::format("the pod CIDR must be an IPv4 prefix from /8 to /30, such as "
                             "10.42.0.0/24, or an IPv6 prefix up to /126, such as fd00:42::/64; it "
                             "is {}",
                             prefix.to_string())};
  }
  const int bits = std::min<int>((v6 ? 128 : 32) - prefix.length, kMaxBits);
  const std::uint64_t count = std::uint64_t{1} << static_cast<unsigned>(bits);
  return AddressPool(network_of(prefix), count - (v6 ? 1 : 2));
}

Result<IpAddress> AddressPool::allocate(const std::set<IpAddress>& avoid) {
  const std::uint64_t count = last_ - 1;
  for (std::uint64_t tried = 0; tried < count; ++tried) {
    const IpAddress candidate = netlink::nth_address(range_, next_);
    next_ = next_ == last_ ? 2 : next_ + 1;
    if (!avoid.contains(candidate) && taken_.insert(candidate).second) return candidate;
  }
  return Error{Code::unavailable,
               fmt::format("no IP addresses available in range set: {}-{}; delete pods on this "
                           "node or give it a larger pod CIDR",
                           netlink::nth_address(range_, 2).to_string(),
                           netlink::nth_address(range_, last_).to_string())};
}

bool AddressPool::reserve(const IpAddress& address) { return taken_.insert(address).second; }

void AddressPool::deallocate(const IpAddress& address) { taken_.erase(address); }

std::string host_interface(std::string_view sandbox_id) {
  const std::uint64_t hash = fnv1a_64(sandbox_id);
  return fmt::format("{}{:08x}", kHostInterfacePrefix,
                     static_cast<std::uint32_t>(hash ^ (hash >> 32U)));
}

netlink::MacAddress mac_of(const IpAddress& address) {
  const auto last = address.view().last(4);
  return {0x0a,   static_cast<std::uint8_t>(address.v6 ? 0x5a : 0x58), last[0], last[1], last[2],
          last[3]};
}

std::string alias_of(const VethOwner& owner) {
  std::string addresses;
  for (const IpAddress& a : owner.addresses) {
    addresses += (addresses.empty() ? "" : ",") + a.to_string();
  }
  return fmt::format("skiff {} {}", addresses, owner.sandbox_id);
}

std::optional<VethOwner> owner_of(std::string_view alias) {
  constexpr std::string_view kAliasPrefix = "skiff ";
  if (!alias.starts_with(kAliasPrefix)) return std::nullopt;
  alias.remove_prefix(kAliasPrefix.size());
  const auto space = alias.find(' ');
  if (space == std::string_view::npos || space + 1 == alias.size()) return std::nullopt;
  VethOwner owner{{}, std::string(alias.substr(space + 1)), 0};
  for (const std::string_view text : split(alias.substr(0, space), ',')) {
    const auto address = IpAddress::parse(text);
    if (!address) return std::nullopt;
    owner.addresses.push_back(*address);
  }
  return owner;
}

}  // namespace skiff::network
