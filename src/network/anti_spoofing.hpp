// Pods send from their own addresses and no others: policies go by addresses, and so would a pod
// get around them. A table of nftables in the bridge family ("skiff-guard") knows which address
// belongs behind which port of the bridge; ARP and neighbour discovery must tell the truth as well.
// Blocking.
#pragma once

#include <vector>

#include "skiff/linux/netlink.hpp"

namespace skiff::network {

// The host's end of a pod's pair, and what may come in there.
struct Port {
  int link = 0;
  std::vector<netlink::IpAddress> addresses;
};

// Replaces the table. Code::unavailable when the kernel has no filter for bridges.
Result<void> guard_all(const std::vector<Port>& ports);
Result<void> guard(const Port& port);
Result<void> unguard(const Port& port);

}  // namespace skiff::network
