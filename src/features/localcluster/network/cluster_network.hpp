// The addresses of one local cluster (skiff/api/wellknown/local_addresses.hpp). No two running
// clusters of a host have the same ones, whoever owns them. Like its ports, a cluster keeps them
// while it is stopped.
//
//   10.41.2N.0/24     the machines' bridge: machine M has the Mth address, the namespace init .254
//   10.41.2N+1.0/24   load balancers, and at its end the link to the host (host_link.hpp)
//
// A cluster with IPv6 also has fd00:41:0:X::Y for each of its addresses 10.41.X.Y.
#pragma once

#include <fmt/format.h>

#include <string>
#include <vector>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::localcluster {

// In the cluster's directory, with its N.
inline constexpr const char* kNetworkRecordFile = "ports.network";
// Followed by N, the name of the host's link to a cluster.
inline constexpr std::string_view kHostLinkPrefix = "skiff-up-";

// Whether the host has a route to the cluster, or uses the loopback form of its addresses.
enum class HostAccess : std::uint8_t { routed, loopback };

struct ClusterNetwork {
  // 0 would contain kHostAddress, and the nodes of all clusters of skiff 0.1.
  static constexpr int kFirst = 1, kLast = 127;
  static constexpr int kMaxBalancers = 250;

  int number = kFirst;
  bool v6 = false;  // the family of the addresses below

  // The one that would have `address`, whether or not a cluster has claimed it.
  static std::optional<ClusterNetwork> containing(const IpAddress& address);

  Prefix range() const;
  Prefix machines() const { return prefix(0, 24, 64); }
  IpAddress machine(int n) const { return address(n); }
  IpAddress bridge() const { return address(254); }
  IpAddress balancer(int n) const { return address(256 + n); }
  std::string host_link_name() const { return fmt::format("{}{}", kHostLinkPrefix, number); }
  bool has_host_link() const;
  Prefix host_end_of_link() const { return prefix(256 + 253, 30, 126); }
  Prefix inner_end_of_link() const { return prefix(256 + 254, 30, 126); }
  // Of the abstract socket that the supervisor listens on.
  std::string reservation_name() const { return fmt::format("skiff-network-{}", number); }

 private:
  IpAddress address(int offset) const;
  Prefix prefix(int offset, std::uint8_t ipv4_length, std::uint8_t ipv6_length) const {
    return {address(offset), v6 ? ipv6_length : ipv4_length};
  }
};

// Fails with bad_request if the pod or Service range has addresses that nodes may get.
Result<void> check_ranges_avoid_nodes(const LocalClusterSettings& settings);

// Chooses the addresses of `cluster`, which stay its own while the result is open. `directories`
// contain the other clusters. Blocks. Call it once, before the first fork.
Result<UniqueFd> claim_network(const LocalCluster& cluster, const LocalClusterSettings& settings,
                               const std::vector<std::string>& directories);

// What claim_network() has chosen. A supervisor and the processes that it forks serve one cluster.
ClusterNetwork cluster_network(bool v6 = false);
// Those of the IP families that pods and Nodes have, in their order.
const std::vector<ClusterNetwork>& node_networks();
// Those that the machines have: IPv4 in any case, as in kind, and then IPv6 if the pods have it.
std::vector<ClusterNetwork> bridge_networks();

// kHostAddress, or its IPv6 form.
IpAddress host_address(bool v6);
// What that stands for on the host.
IpAddress loopback_address(bool v6);

// Enables IPv6 on a link of the caller's network namespace that is still down. Its addresses work
// at once, and it ignores router advertisements.
Result<void> enable_ipv6(std::string_view link);

// The destinations of the host's routes, other than default routes and those to local clusters.
std::vector<Prefix> host_routes();

}  // namespace skiff::localcluster
