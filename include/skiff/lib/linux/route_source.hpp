// Asks the kernel which address it would send from. Unlike a search of the main routing table, this
// follows routing rules, such as those of VPNs.
#pragma once

#include <optional>

#include "skiff/lib/linux/netlink.hpp"

namespace skiff::netlink {

// Empty if there is no route. Prefers a stable IPv6 address to a temporary one (RFC 8981). Sends no
// packets, and does not block.
std::optional<IpAddress> route_source(const IpAddress& destination);

}  // namespace skiff::netlink
