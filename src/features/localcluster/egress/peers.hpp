// Connects the local clusters of one user that have the same --network.
//
// A supervisor listens on the socket that reserves its addresses (cluster_network.hpp), which is
// in the host's network namespace, so no node reaches it. There, the supervisor of a peer asks for
// a socket inside the cluster, and relays through that as through one of the host.
//
//   request   tcp|udp|tcp6|udp6 OWNER NETWORK
//   reply     one byte with the socket; a refusal closes the connection
#pragma once

#include <boost/asio/local/stream_protocol.hpp>
#include <set>

#include "cluster/init_client.hpp"
#include "network/cluster_network.hpp"

namespace skiff::localcluster {

// Use only on the strand of `env`.
class Peers {
 public:
  // `reservation` is from claim_network(), and `owner` is LocalClusterSettings::user.
  Peers(Env env, InitClient& init_client, UniqueFd reservation, uid_t owner);
  // Runs in `tasks`, which is joined before the destructor.
  void start(TaskGroup& tasks);
  // Applies to new connections, in both directions. "" is no network.
  void join(std::string network);

  // Returns a non-blocking socket that can connect to `to`: inside a peer if that has the address,
  // and otherwise on the host. Fails for the address of any other local cluster.
  Task<Result<UniqueFd>> open_socket(IpAddress to, Transport transport);

 private:
  using Connection = asio::local::stream_protocol::socket;

  bool is_owner(Connection& connection) const;
  std::string request_for(SocketKind kind) const;
  Task<UniqueFd> ask(Connection* peer, SocketKind kind);
  Task<void> accept(TaskGroup* tasks);
  Task<void> answer(Connection peer);
  Error refusal(const ClusterNetwork& other);

  Env env_;
  InitClient& init_client_;
  asio::local::stream_protocol::acceptor acceptor_;
  uid_t owner_;
  std::string network_;
  std::set<int> reported_;  // the clusters whose refusal has been logged
};

// Whether pods may send anything to this destination. The host's loopback interface stays closed
// under all of its names, and the cluster's own addresses would lead back into it.
bool is_outside(const IpAddress& address);

}  // namespace skiff::localcluster
