// The supervisor's client for the namespace init process of its local cluster.
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ip/udp.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <functional>
#include <string>
#include <vector>

#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/relay.hpp"

namespace skiff::localcluster {

class InitClient {
 public:
  // Owns the namespace init process and its channel. `on_exit` receives the name of a machine that
  // has exited, or "" when the whole cluster has ended.
  InitClient(Env env, InitProcess init, std::function<void(const std::string& name)> on_exit);
  ~InitClient();

  // Waits until the namespace init is ready, or returns its startup error. Then reads its messages
  // in `group`, which must end before *this.
  Task<Result<void>> start(TaskGroup& group);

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

  // The egress listener. SO_ORIGINAL_DST gives each connection's destination.
  int egress_listener() const noexcept { return listeners_[0]; }
  int dns_tcp_listener() const noexcept { return listeners_[1]; }
  int dns_udp_socket() const noexcept { return listeners_[2]; }
  int syn_socket() const noexcept { return listeners_[3]; }
  int udp_egress_socket() const noexcept { return listeners_[4]; }
  int conntrack_socket() const noexcept { return listeners_[5]; }
  int ping_socket() const noexcept { return listeners_[6]; }
  pid_t pid() const noexcept { return init_.pid; }

 private:
  Task<void> read_messages();
  Task<Result<int>> request_socket(bool udp);

  Env env_;
  InitProcess init_;
  std::function<void(const std::string& name)> on_exit_;
  asio::posix::stream_descriptor control_;
  Channel<int> tcp_sockets_;
  Channel<int> udp_sockets_;
  std::vector<int> listeners_ = std::vector(7, -1);
};

}  // namespace skiff::localcluster
