// Coexistence with host firewalls: Docker's FORWARD policy, ufw, firewalld and nftables rules.
//
// A packet must pass every table, so an accept rule in skiff's own tables cannot override another
// table's drop. All functions block, need CAP_NET_ADMIN, and use the calling thread's network
// namespace.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "skiff/lib/linux/ranges.hpp"

namespace skiff::firewall {

// Marks packets to be masqueraded, between the dnat and the postrouting hook; it is kube-proxy's
// bit, which other software already avoids.
inline constexpr std::uint32_t kMasqueradeMark = 0x4000;

struct PodTraffic {
  netlink::Ranges cluster_cidr;
  std::uint16_t api_port = 0;  // of an API server on this host; 0: none
  std::string bridge = "skiff0";
  std::vector<netlink::IpAddress> nodes{};  // the addresses of the other nodes
};

struct Report {
  std::string problem;    // "" if no firewall blocks pod traffic
  std::string command;    // the shell command with which an administrator allows it
  std::size_t rules = 0;  // number of rules read
};

// Evaluates the input and forward chains of other programs' nftables tables, including those of
// iptables-nft, for new connections from a pod to DNS, the API server and another pod. A rule with
// an unsupported expression is assumed not to match. Changes nothing, and does not report the
// policy of iptables' FORWARD chain, which configure() handles.
Result<Report> inspect(const PodTraffic& traffic);

// Like inspect(), but if the policy of iptables' FORWARD chain would drop pod traffic, first
// appends rules that accept traffic from pods, from other nodes to pods, and through Services and
// host ports, and deletes those that it no longer needs. Runs the host's iptables for that.
Result<Report> configure(const PodTraffic& traffic);

// Appends the same rules with iptables-legacy, if its filter table is in use.
Result<void> configure_legacy(const PodTraffic& traffic);

// Deletes the appended rules.
Result<void> remove_rules();

}  // namespace skiff::firewall
