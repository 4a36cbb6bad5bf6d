// Lets pod traffic pass the DROP policy that Docker and ufw give iptables' FORWARD chain.
//
// A packet must pass every table, so an accept rule in skiff's own tables cannot override another
// table's drop. All functions block, need CAP_NET_ADMIN, and use the calling thread's network
// namespace.
#pragma once

#include <cstdint>
#include <vector>

#include "skiff/lib/linux/ranges.hpp"

namespace skiff::firewall {

// Marks packets to be masqueraded, between the dnat and the postrouting hook; it is kube-proxy's
// bit, which other software already avoids.
inline constexpr std::uint32_t kMasqueradeMark = 0x4000;

struct PodTraffic {
  netlink::Ranges cluster_cidr;
  std::vector<netlink::IpAddress> nodes{};  // the addresses of the other nodes
};

enum class Backend : std::uint8_t { nft, legacy };

// If the policy of the FORWARD chain is DROP, appends rules that accept traffic from pods, from
// other nodes to pods, and through Services and host ports, and deletes those that it no longer
// needs. Runs the host's iptables for that.
Result<void> configure(Backend backend, const PodTraffic& traffic);

// Deletes the appended rules.
Result<void> remove_rules();

}  // namespace skiff::firewall
