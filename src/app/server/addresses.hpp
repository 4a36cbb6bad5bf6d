// Determines a server's own and advertised addresses.
#pragma once

#include <string>

#include "options/options.hpp"
#include "skiff/base/clock.hpp"
#include "skiff/linux/ranges.hpp"

namespace skiff::app {

// The address of a family that other machines would reach this one by: that of the default route,
// else that of any real link; "" on a machine without one. `but_not_on` is the pods' bridge:
// neither it nor other links of skiff's own (called skiff-...) count. Nothing is sent.
std::string own_address(const std::string& but_not_on, bool v6 = false);

// The address this machine speaks from when it speaks to `address`; "" when that is no numeric
// address, or nothing leads there. Nothing is sent.
std::string address_towards(const std::string& address);

// Whether pods or services have IPv6 addresses.
bool uses_ipv6(const ServerOptions& options);

// Fills in node_ip, and second_node_ip where the pods have addresses of both families, with what
// this machine has. `but_not_on`: as above.
void find_node_addresses(ServerOptions& options, const netlink::Ranges& cluster,
                         const std::string& but_not_on);

// Returns when this machine has lost the address `current` for good, and has another (`alone`: or
// none). An address of the link `but_not_on`, taken for want of a better one, counts as lost once
// there is a better one.
Task<void> address_lost(Clock* clock, std::string current, std::string but_not_on, bool alone);

}  // namespace skiff::app
