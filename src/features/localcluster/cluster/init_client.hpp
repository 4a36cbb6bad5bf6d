// The supervisor's client for the namespace init process of its local cluster.
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ip/udp.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "network/socket_kind.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/relay.hpp"

namespace skiff::localcluster {

// The sockets on the bridge for one IP family. Each belongs to the class that serves it.
struct EgressSockets {
  bool v6 = false;
  int tcp = -1;  // SO_ORIGINAL_DST gives each connection's destination
  int dns_tcp = -1, dns_udp = -1;
  int syns = -1;
  int udp = -1, conntrack = -1, pings = -1;
};

class InitClient {
 public:
  // Owns the namespace init process and its channel. `on_exit` receives the name of a machine that
  // has exited, or "" when the whole cluster has ended.
  InitClient(Env env, InitProcess init, std::function<void(const std::string& name)> on_exit);
  ~InitClient();

  // Waits until the namespace init is ready, or returns its startup error. Then reads its messages
  // in `group`, which must end before *this.
  Task<Result<void>> start(TaskGroup& group);

  // Returns an unconnected socket inside the cluster's network.
  Task<Result<UniqueFd>> open_socket(SocketKind kind);
  // Connects to a machine's port from inside the cluster's network.
  Task<Result<TcpSocket>> connect(std::string address, std::uint16_t port);
  Task<Result<asio::ip::udp::socket>> connect_udp(std::string address, std::uint16_t port);
  Result<void> start_machine(std::vector<std::string> fields);
  // Kills the machine. `on_exit` reports when it is gone.
  Result<void> stop_machine(const std::string& name);
  // Sends the traffic for a load balancer's address to a machine. Both are given by number.
  Result<void> route_balancer(int balancer, int machine);
  // Starts a graceful shutdown of every machine.
  Result<void> shut_down_machines();

  const std::vector<EgressSockets>& egress_sockets() const noexcept { return egress_sockets_; }
  pid_t pid() const noexcept { return init_.pid; }

 private:
  Task<void> read_messages();

  Env env_;
  InitProcess init_;
  std::function<void(const std::string& name)> on_exit_;
  asio::posix::stream_descriptor control_;
  std::map<std::string, Channel<int>> sockets_;  // by SocketKind::name(); -1 for a failure
  std::vector<EgressSockets> egress_sockets_;
};

}  // namespace skiff::localcluster
