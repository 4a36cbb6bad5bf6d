// The pod IP allocator (IPAM): tracks the used addresses of a prefix. No I/O.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/ranges.hpp"

namespace skiff::network {

// Allocates addresses round-robin, so that a released one is reused last, after late packets and
// stale caches have expired.
class AddressPool {
 public:
  // IPv4 from /8 to /30, IPv6 up to /126. The network, its first host (the gateway) and IPv4's
  // broadcast are never allocated.
  static Result<AddressPool> create(const netlink::Prefix& prefix);

  // Code::unavailable when none is free, apart from those in `avoid`.
  Result<netlink::IpAddress> allocate(const std::set<netlink::IpAddress>& avoid = {});
  // Marks an address as allocated, even one outside the prefix. False if it already was.
  bool reserve(const netlink::IpAddress& address);
  void deallocate(const netlink::IpAddress& address);

  netlink::IpAddress gateway() const { return netlink::nth_address(range_, 1); }
  bool v6() const noexcept { return range_.address.v6; }

 private:
  AddressPool(const netlink::Prefix& range, std::uint64_t last) : range_(range), last_(last) {}
  netlink::Prefix range_;
  std::uint64_t last_, next_ = 2;  // indexes into the range
  std::set<netlink::IpAddress> taken_;
};

// Hosts tell their network managers to ignore "veth*". Docker and the CNI plugins continue with hex
// digits, so rules that match this prefix leave their links alone.
inline constexpr std::string_view kHostInterfacePrefix = "vethskf";
// The name of a pod's host-side veth: kHostInterfacePrefix and eight hex digits of a hash of the
// sandbox ID.
std::string host_interface(std::string_view sandbox_id);
// Derives a locally administered MAC from the address, so that neighbor caches stay valid when the
// address is reused.
netlink::MacAddress mac_of(const netlink::IpAddress& address);

// The data encoded in the alias of a host-side veth. Parsing yields nothing for foreign links.
struct VethOwner {
  std::vector<netlink::IpAddress> addresses;  // at least one, at most one of each family
  std::string sandbox_id;
  int link = 0;  // the index of the host-side veth, or 0
};
std::string alias_of(const VethOwner& owner);
std::optional<VethOwner> owner_of(std::string_view alias);

}  // namespace skiff::network
