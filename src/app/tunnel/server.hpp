// The reverse tunnel by which a server reaches nodes behind NAT or a firewall.
//
// Such a node keeps a few idle connections open to the server. To reach the kubelet or a pod, the
// server takes one and sends the destination ("10.42.3.7:8080\n", or "\n" for the kubelet). The
// node relays that connection and opens a replacement. There is no further framing: flow control is
// TCP's, and the kubelet's TLS is end to end.
//
//   GET /skiff/v1/tunnel    Upgrade: skiff-tunnel, with a node's client certificate
//                           204: not needed, the server can connect to the node
//
// On the server, each tunnel is exposed as a port on 127.0.0.1, so ordinary clients can use it.
//
// Use only on the event loop.
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <list>
#include <map>
#include <string>

#include "skiff/http/server.hpp"
#include "skiff/registry/registry.hpp"

namespace skiff::app {

inline constexpr const char* kTunnelPath = "/skiff/v1/tunnel";
inline constexpr const char* kTunnelProtocol = "skiff-tunnel";

class Tunnels final : public http::Handler {
 public:
  // `registry` outlives this.
  Tunnels(Env env, registry::Registry& registry);
  ~Tunnels() override;  // after stop()

  // Accepts a node's tunnel connection and returns when it ends.
  Task<void> handle(http::Request request, http::Exchange& exchange) override;

  // Returns the local tunnel endpoint ("127.0.0.1:PORT") for `target`: "ADDRESS:PORT" of a pod, or
  // "" for the kubelet. Returns "" if the node is directly reachable.
  std::string way(const std::string& node, const std::string& target);

  // Closes all such ports.
  Task<void> stop();

 private:
  struct Spare;
  struct Site {
    std::list<Spare*> spares;
    std::size_t connections = 0;       // spare or in use
    std::map<std::string, int> ports;  // by target
  };

  std::string node_of(const http::Request& request) const;
  Task<bool> reachable(std::string name, std::string peer);
  void enter(const std::string& name, Spare* spare);
  void leave(const std::string& name, Spare* spare);
  Task<void> accept_all(std::shared_ptr<asio::ip::tcp::acceptor> port, std::string node,
                        std::string target);
  // Relays `socket` over one of the node's idle connections.
  Task<void> carry(asio::ip::tcp::socket socket, std::string node, std::string target);

  Env env_;
  registry::Registry& registry_;
  std::map<std::string, Site> sites_;  // by node
  Signal changed_;                     // sites_ and their spares
  bool stopped_ = false;
  TaskGroup tasks_;
};

}  // namespace skiff::app
