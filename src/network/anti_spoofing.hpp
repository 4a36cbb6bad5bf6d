// Anti-spoofing: pods may send only from their own addresses, since NetworkPolicies match by
// address. A bridge-family nftables table ("skiff-guard") maps bridge ports to addresses and also
// checks ARP and neighbor discovery. All functions block.
#pragma once

#include <vector>

#include "skiff/linux/netlink.hpp"

namespace skiff::network {

// A pod's host-side veth and its allowed source addresses.
struct Port {
  int link = 0;
  std::vector<netlink::IpAddress> addresses;
};

// Replaces the table. Code::unavailable when the kernel has no filter for bridges.
Result<void> enable_anti_spoofing_all(const std::vector<Port>& ports);
Result<void> guard(const Port& port);
Result<void> disable_anti_spoofing(const Port& port);

}  // namespace skiff::network
