// Egress for a local cluster: proxies TCP connections and DNS queries of its nodes and pods from
// outside its namespaces. datagram_egress.hpp has UDP and ping.
#pragma once

#include <boost/asio/ip/udp.hpp>
#include <map>
#include <set>

#include "cluster/init_client.hpp"
#include "egress/syn_gate.hpp"
#include "network/host_names.hpp"
#include "ports/port_forwarding.hpp"
#include "skiff/lib/base/shares.hpp"

namespace skiff::localcluster {

class EgressProxy {
 public:
  // `forwarder` outlives this. Its ports lead back into the cluster, so pods may always use them.
  EgressProxy(Env env, const InitClient& init_client, const PortForwarder& forwarder,
              std::uint16_t registry_port);
  void start();
  Task<void> stop();  // before the destructor
  // Sets the ports of the host's loopback interface that new connections of pods may reach.
  void allow_host_ports(const std::vector<AllowedPort>& ports);
  // Redirects the nodes' pulls from these ports of the host to the cluster's own registry.
  void alias_registry(std::vector<std::string> ports) { registry_aliases_ = std::move(ports); }

 private:
  using Flow = std::pair<asio::ip::tcp::endpoint, asio::ip::tcp::endpoint>;  // from, to
  // An outside connection whose inside handshake has not completed yet.
  struct Handshake {
    std::optional<TcpSocket> outside;  // empty while connecting
    TimePoint admitted{};
    Shares::Lease lease;
  };

  Task<void> receive_syns();
  Task<void> complete_handshake(SynGate::Syn syn, Shares::Lease lease);
  Task<void> expire_handshakes();
  Task<std::optional<TcpSocket>> connect_outside(asio::ip::tcp::endpoint from,
                                                 asio::ip::tcp::endpoint to);
  Task<void> accept(asio::ip::tcp::acceptor* listener, bool is_dns);
  Task<void> forward_tcp_query(TcpSocket inside);
  Task<void> serve_dns();
  Task<void> forward_query(std::string query, asio::ip::udp::endpoint from, Shares::Lease lease);

  Env env_;
  const PortForwarder& forwarder_;
  HostNames names_;
  bool stopping_ = false;
  asio::ip::tcp::acceptor egress_listener_;
  asio::ip::tcp::acceptor dns_tcp_listener_;
  asio::ip::udp::socket dns_udp_socket_;
  SynGate gate_;
  std::uint16_t registry_port_;
  std::vector<std::string> registry_aliases_;
  Shares handshake_shares_;  // by destination, because nodes masquerade their pods
  Shares query_shares_;      // by node
  std::map<Flow, Handshake> handshakes_;
  Signal admitted_;
  std::set<std::uint16_t> host_ports_;
  std::set<std::uint16_t> reported_;  // host ports whose refusal has been logged
  TaskGroup tasks_;
};

}  // namespace skiff::localcluster
