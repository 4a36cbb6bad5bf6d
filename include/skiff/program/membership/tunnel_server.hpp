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
// Within the server a tunnel begins at a listener on 127.0.0.1, which exists only while it is used.
// The server keeps probing tunneled nodes and closes their idle connections once it can connect
// directly; other nodes repeat the request periodically.
//
// Use only on the event loop.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/lib/http/tls_routing.hpp"

namespace skiff::membership {

class TunnelServer final : public http::Handler {
 public:
  // `registry` outlives this.
  TunnelServer(Env env, registry::Registry& registry);
  ~TunnelServer() override;  // after stop()

  // Accepts a node's tunnel connection and returns when it ends.
  Task<void> handle(http::Request request, http::Exchange& exchange) override;

  // Opens a listener that leads to `target` ("ADDRESS:PORT" of a pod on the node, "" for its
  // kubelet), and returns its address, "127.0.0.1:PORT". Returns "" if the node needs no tunnel.
  // The address is valid for one connection, made within a minute.
  std::string local_endpoint(const std::string& node, const std::string& target);

  // The address from which each tunneled node connects, by node name.
  std::map<std::string, std::string> sources() const;

  // Closes all listeners.
  Task<void> stop();

 private:
  struct IdleConnection;
  struct TunneledNode;
  struct Listener;
  struct Connection;

  std::string node_of(const http::Request& request) const;
  void record_source(const std::string& name, const std::string& peer);
  std::string preferred_source(const std::string& name, const std::string& peer) const;
  Task<bool> reachable(std::string name, std::string peer);
  // Removes the node's entry when the node has disconnected or has become directly reachable.
  Task<void> monitor(std::string name, std::shared_ptr<TunneledNode> tunneled);
  Task<void> accept_all(std::shared_ptr<Listener> listener);
  Task<void> remove_when_unused(std::shared_ptr<Listener> listener);
  // Pairs `connection` with one that the node has opened.
  Task<void> assign_idle_connection(std::unique_ptr<Connection> connection);

  Env env_;
  registry::Registry& registry_;
  http::Dialer dialer_{env_};
  std::map<std::string, std::shared_ptr<TunneledNode>> nodes_;  // by node
  // By node and target.
  std::map<std::pair<std::string, std::string>, std::shared_ptr<Listener>> listeners_;
  // When a node last connected from an address, by node and address.
  std::map<std::pair<std::string, std::string>, TimePoint> recent_sources_;
  TimePoint sources_pruned_;
  bool stopped_ = false;
  TaskGroup tasks_;
};

}  // namespace skiff::membership
