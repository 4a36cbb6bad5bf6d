// Chooses the host's ports for a local cluster. A cluster keeps each port that it has had until it
// is deleted, also while it is stopped: copies share passwords, so a client must never reach one
// cluster on the port of another. All functions block.
//
// A port is recorded only while it is open, so the kernel decides between concurrent starts.
#pragma once

#include <functional>
#include <map>
#include <set>

#include "ports/port_plan.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::localcluster {

// In the cluster's directory, with lines such as "tcp 5432 5433": the protocol, the purpose and the
// host's port. The ports of the API server, the registry and --publish are in the settings instead.
inline constexpr const char* kPortRecordsFile = "ports.reserved";

// Non-blocking, and listening if they are for TCP.
struct HostSockets {
  std::uint16_t port = 0;
  UniqueFd ipv4;
  UniqueFd ipv6;  // on ::1; empty unless the address includes 127.0.0.1 and the host has IPv6
};
Result<HostSockets> open_host_port(const std::string& address, ClusterPort port);
// One such socket, on exactly this address.
Result<UniqueFd> listen_at_address(const IpAddress& address, ClusterPort port);

// The port to try after `port`: the next one, or if it needs root, the one 9000 above it. Never
// 9443.
int next_host_port(int port);

// The recorded ports of a stopped cluster that another program has taken.
std::vector<std::uint16_t> unavailable_ports(const LocalCluster& cluster,
                                             const std::string& address);

class HostPorts {
 public:
  // `directories` contain the other clusters.
  HostPorts(LocalCluster cluster, std::vector<std::string> directories);

  // Opens the port that `purpose`, one word, has had. If there is none or it is in use, this is
  // open_free() for `wanted`.
  Result<HostSockets> open(const std::string& address, ClusterPort wanted,
                           const std::string& purpose);
  // Calls `listen` with each port that is not reserved, until it succeeds: `wanted`, and then
  // each next_host_port().
  Result<void> open_free(ClusterPort wanted,
                         const std::function<Result<void>(std::uint16_t)>& listen);
  // Stores the choices of open(). Call it after the other functions, before suspending.
  Result<void> commit();

 private:
  std::set<ClusterPort> read_reserved() const;

  LocalCluster cluster_;
  std::vector<std::string> directories_;
  std::map<std::string, ClusterPort> records_;  // by protocol and purpose
  bool changed_ = false;
  std::optional<std::set<ClusterPort>> reserved_;  // until commit()
};

}  // namespace skiff::localcluster
