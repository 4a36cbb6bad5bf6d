// Egress for a local cluster: proxies TCP connections of its nodes and pods from outside its
// namespaces. dns_proxy.hpp has DNS, and datagram_egress.hpp has UDP and ping.
#pragma once

#include <map>
#include <set>

#include "cluster/init_client.hpp"
#include "egress/dns_proxy.hpp"
#include "egress/peers.hpp"
#include "egress/syn_gate.hpp"
#include "ports/port_forwarding.hpp"
#include "skiff/lib/base/shares.hpp"

namespace skiff::localcluster {

class EgressProxy {
 public:
  // For one IP family. `peers` and `forwarder` outlive this. The forwarder's ports lead back into
  // the cluster, so pods may always use them.
  EgressProxy(Env env, const EgressSockets& sockets, Peers& peers, const PortForwarder& forwarder,
              std::uint16_t registry_port);
  void start();
  Task<void> stop();  // before the destructor
  // Sets the ports of the host's loopback interface that new connections of pods may reach.
  void allow_host_ports(const std::vector<AllowedPort>& ports);
  // Redirects connections to these ports of the host to the cluster's own registry.
  void alias_registry(std::vector<std::string> ports) { registry_aliases_ = std::move(ports); }
  // Leads kKindRegistryPort to this port of the host, unless the former itself is allowed.
  void alias_kind_registry(std::optional<std::uint16_t> port) { kind_registry_port_ = port; }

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
  Task<std::optional<TcpSocket>> connect_outside(asio::ip::tcp::endpoint to);
  Task<void> accept();

  Env env_;
  Peers& peers_;
  const PortForwarder& forwarder_;
  DnsProxy dns_;
  bool stopping_ = false;
  asio::ip::tcp::acceptor egress_listener_;
  SynGate gate_;
  std::uint16_t registry_port_;
  std::vector<std::string> registry_aliases_;
  std::optional<std::uint16_t> kind_registry_port_;
  Shares handshake_shares_;  // by destination, because nodes masquerade their pods
  std::map<Flow, Handshake> handshakes_;
  Signal admitted_;
  std::set<std::uint16_t> host_ports_;
  std::set<std::uint16_t> reported_;  // host ports whose refusal has been logged
  TaskGroup tasks_;
};

}  // namespace skiff::localcluster
