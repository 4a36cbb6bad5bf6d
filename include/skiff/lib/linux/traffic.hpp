// Egress bandwidth limits with the token bucket filter (tc-tbf(8)), over rtnetlink.
#pragma once

#include <cstdint>

#include "skiff/lib/linux/netlink.hpp"

namespace skiff::netlink {

// Replaces the link's root qdisc. Traffic above `bits_per_second` is queued briefly and dropped
// when the queue is full. Blocks. Fails with unavailable if the kernel lacks CONFIG_NET_SCH_TBF.
Result<void> limit_rate(Socket& route, int link, std::uint64_t bits_per_second);

}  // namespace skiff::netlink
