// Everything that leaves a local cluster: TCP, DNS, UDP and pings, in each of its IP families.
#pragma once

#include <list>

#include "egress/datagram_egress.hpp"
#include "egress/egress.hpp"
#include "egress/peers.hpp"

namespace skiff::localcluster {

class ClusterEgress {
 public:
  // Starts at once. `init_client` has started, and `reservation` is from claim_network(). The
  // references outlive this.
  ClusterEgress(Env env, InitClient& init_client, const PortForwarder& forwarder,
                const LocalClusterSettings& settings, UniqueFd reservation);
  // Takes the settings that can change while the cluster runs.
  void update(const LocalClusterSettings& settings);
  Task<void> stop();  // before the destructor

 private:
  Peers peers_;
  std::list<EgressProxy> streams_;
  std::list<DatagramEgress> datagrams_;
  TaskGroup tasks_;
};

}  // namespace skiff::localcluster
