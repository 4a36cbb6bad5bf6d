#include "skiff/program/membership/tunnel_server.hpp"

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <list>

#include "skiff/api/schema.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/joining/tunnel_client.hpp"

namespace skiff::membership {
namespace {

using asio::ip::tcp;

constexpr std::string_view kUserPrefix = "system:node:";
constexpr Duration kDirectConnectTimeout = 2s;    // until a node counts as unreachable
constexpr Duration kNextConnectionTimeout = 10s;  // for the node to open its next connection
constexpr Duration kAcceptTimeout = 1min;         // for a caller of local_endpoint() to connect
constexpr Duration kMinProbeInterval = 1s;
constexpr Duration kMaxProbeInterval = 10s;
constexpr Duration kSourceLifetime = 75s;  // more than two of the nodes' poll periods
const std::string kLoopbackPrefix = "127.0.0.1:";

std::string internal_ip_of(api::corev1::Node node) {
  return node.status()
      .addresses()
      .find_if([](auto a) { return a.type() == "InternalIP"; })
      .address();
}

}  // namespace

struct TunnelServer::Listener {
  explicit Listener(const Executor& executor) : acceptor(executor), changed(executor) {}
  tcp::acceptor acceptor;
  Signal changed;
  std::string node;
  std::string target;
  std::string address;
  std::size_t expected = 0;  // callers of local_endpoint() that have not connected yet
  TimePoint expected_until;  // a caller with a pooled connection never does
  std::size_t connections = 0;
};

// An accepted connection. It keeps its listener open: HTTP clients pool connections by address, so
// the port must not be reused for another target in the meantime.
struct TunnelServer::Connection {
  Connection(std::shared_ptr<Listener> from, std::unique_ptr<http::ByteStream> socket)
      : listener(std::move(from)), stream(std::move(socket)) {
    ++listener->connections;
  }
  ~Connection() {
    --listener->connections;
    listener->changed.notify_all();
  }
  std::shared_ptr<Listener> listener;
  std::unique_ptr<http::ByteStream> stream;
};

// A connection that waits to be used.
struct TunnelServer::IdleConnection {
  explicit IdleConnection(Executor executor) : taken(std::move(executor)) {}
  Signal taken;
  std::unique_ptr<Connection> client;  // the connection to relay to
};

// A tunneled node. It outlives its connections, which may all end before their replacements arrive.
struct TunnelServer::TunneledNode {
  explicit TunneledNode(Executor executor) : changed(std::move(executor)) {}
  Signal changed;
  std::list<IdleConnection*> idle_connections;
  std::string peer;       // see preferred_source()
  TimePoint last_active;  // when an idle connection was last added or taken
  bool direct = false;    // result of the latest probe
  bool removed = false;
};

TunnelServer::TunnelServer(Env env, registry::Registry& registry)
    : env_(env), registry_(registry), tasks_(env.executor) {}
TunnelServer::~TunnelServer() = default;

std::string TunnelServer::node_of(const http::Request& request) const {
  const auto& certificate = request.connection->client_certificate;
  if (!certificate || certificate->not_after < env_.clock->wall()) return "";
  const bool member = contains(certificate->organizations, "system:nodes");
  const std::string& name = certificate->common_name;
  return member && name.starts_with(kUserPrefix) ? name.substr(kUserPrefix.size()) : "";
}

void TunnelServer::record_source(const std::string& name, const std::string& peer) {
  const TimePoint now = env_.clock->now();
  recent_sources_[{name, peer}] = now;
  if (now < sources_pruned_ + kSourceLifetime) return;
  sources_pruned_ = now;
  std::erase_if(recent_sources_, [&](const auto& s) { return s.second + kSourceLifetime <= now; });
}

// A node connects to each address of a server. It is not behind NAT if any of these connections
// comes from its internal IP, even if others pass a load balancer or go to a public address.
std::string TunnelServer::preferred_source(const std::string& name, const std::string& peer) const {
  const auto item = registry_.get({api::find_resource("", "v1", "nodes"), "", name, ""});
  if (!item) return peer;
  const std::string own = internal_ip_of(*api::Ptr<api::corev1::Node>(registry::object_of(*item)));
  const auto seen = recent_sources_.find({name, own});
  const bool recent =
      seen != recent_sources_.end() && env_.clock->now() < seen->second + kSourceLifetime;
  return recent ? own : peer;
}

// A node address that differs from its source address may belong to another host on our network.
Task<bool> TunnelServer::reachable(std::string name, std::string peer) {
  const auto item = registry_.get({api::find_resource("", "v1", "nodes"), "", name, ""});
  if (!item) co_return false;
  const api::Ptr<api::corev1::Node> node(registry::object_of(*item));
  if (internal_ip_of(*node) != peer) co_return false;
  const auto endpoint = node->status().daemon_endpoints().kubelet_endpoint();
  const std::int64_t port = endpoint.is_set() ? endpoint.port() : 10250;
  http::Dialer dialer(env_);  // a server without tunnels keeps no read buffer
  const auto connected =
      co_await with_timeout(*env_.clock, kDirectConnectTimeout, "connecting",
                            dialer.connect(join_host_port(peer, static_cast<std::uint16_t>(port))));
  co_return connected.has_value();
}

Task<void> TunnelServer::monitor(std::string name, std::shared_ptr<TunneledNode> tunneled) {
  log::info("membership", "node tunnel connected", {{"node", name}});
  for (Backoff backoff(kMinProbeInterval, kMaxProbeInterval);;) {
    co_await env_.clock->sleep_for(backoff.next());
    tunneled->peer = preferred_source(name, tunneled->peer);
    const bool direct = co_await reachable(name, tunneled->peer);
    const bool was_direct = std::exchange(tunneled->direct, direct);
    if (tunneled->idle_connections.empty()) {
      if (env_.clock->now() >= tunneled->last_active + kNextConnectionTimeout) break;
    } else if (direct && was_direct) {
      // The extra round has let requests that were already routed to the tunnel connect.
      log::info("membership", "a node is reached directly", {{"node", name}});
      break;
    }
    if (direct) backoff.reset();
  }
  nodes_.erase(name);
  tunneled->removed = true;
  for (IdleConnection* idle : tunneled->idle_connections) idle->taken.notify_all();
}

Task<void> TunnelServer::handle(http::Request request, http::Exchange& exchange) {
  if (request.path != joining::kTunnelPath || request.method != http::Method::get) {
    exchange.respond(apiserver::status_response({Code::not_found, "unknown skiff API path"}));
    co_return;
  }
  const std::string name = node_of(request);
  if (name.empty()) {
    const Error refused{Code::forbidden, "a node client certificate is required"};
    exchange.respond(apiserver::status_response(refused));
    co_return;
  }
  record_source(name, request.connection->peer_address);
  const std::string peer = preferred_source(name, request.connection->peer_address);
  const bool direct = !nodes_.contains(name) && co_await reachable(name, peer);
  if (direct) {
    exchange.respond(http::Response{.status = 204});
    co_return;
  }
  request = http::Request();  // this may last for days
  http::Headers headers;
  headers.add("Upgrade", joining::kTunnelProtocol);
  const auto stream = co_await exchange.upgrade(std::move(headers));
  if (!stream || stopped_) co_return;
  if (!nodes_.contains(name)) {
    nodes_[name] = std::make_shared<TunneledNode>(env_.executor);
    tasks_.spawn("tunnel monitor", monitor(name, nodes_[name]));
  }
  const std::shared_ptr<TunneledNode> tunneled = nodes_[name];
  IdleConnection idle(env_.executor);
  tunneled->peer = peer;
  tunneled->last_active = env_.clock->now();
  tunneled->idle_connections.push_back(&idle);
  tunneled->changed.notify_all();
  const ScopeExit unregister([&] { tunneled->idle_connections.remove(&idle); });
  // The node sends nothing unsolicited, so a completed read means that it disconnected.
  auto wait_for_close = [](http::ByteStream* bytes) -> Task<void> { (void)co_await bytes->read(); };
  auto taken = [](IdleConnection* s, TunneledNode* at) -> Task<void> {
    while (!s->client && !at->removed) co_await s->taken.wait();
  };
  co_await race(wait_for_close(*stream), taken(&idle, tunneled.get()));
  if (!idle.client) co_return;
  const Result<void> sent = co_await (*stream)->write({idle.client->listener->target + "\n"});
  if (sent) co_await http::join(env_.clock, *stream, idle.client->stream.get());
}

std::string TunnelServer::local_endpoint(const std::string& node, const std::string& target) {
  const auto tunneled = nodes_.find(node);
  if (tunneled == nodes_.end() || tunneled->second->direct || stopped_) return "";
  const auto [entry, created] = listeners_.try_emplace({node, target});
  if (created) entry->second = std::make_shared<Listener>(env_.executor);
  const std::shared_ptr<Listener> listener = entry->second;
  ++listener->expected;
  listener->expected_until = env_.clock->now() + kAcceptTimeout;
  if (!created) return listener->address;
  const tcp::endpoint here(asio::ip::address_v4::loopback(), 0);
  boost::system::error_code ec;
  listener->acceptor.open(here.protocol(), ec);
  if (!ec) listener->acceptor.bind(here, ec);
  if (!ec) listener->acceptor.listen(asio::socket_base::max_listen_connections, ec);
  if (ec) {
    log::warn("membership", "failed to open a tunnel listener",
              {{"node", node}, {"error", ec.message()}});
    listeners_.erase(entry);
    return kLoopbackPrefix + "0";  // port 0 refuses connections
  }
  listener->node = node;
  listener->target = target;
  listener->address =
      fmt::format("{}{}", kLoopbackPrefix, listener->acceptor.local_endpoint(ec).port());
  tasks_.spawn("tunnel to " + node, race(accept_all(listener), remove_when_unused(listener)));
  return listener->address;
}

std::map<std::string, std::string> TunnelServer::sources() const {
  std::map<std::string, std::string> out;
  for (const auto& [name, tunneled] : nodes_) out[name] = tunneled->peer;
  return out;
}

Task<void> TunnelServer::accept_all(std::shared_ptr<Listener> listener) {
  while (!stopped_) {
    boost::system::error_code ec;
    tcp::socket socket(env_.executor);
    co_await listener->acceptor.async_accept(socket, error_into(ec));
    if (ec || stopped_) {
      co_await env_.clock->sleep_for(100ms);
      continue;
    }
    if (listener->expected > 0) --listener->expected;
    socket.set_option(tcp::no_delay(true), ec);
    auto connection = std::make_unique<Connection>(listener, dialer_.adopt(socket.release()));
    tasks_.spawn("tunnel connection", assign_idle_connection(std::move(connection)));
  }
}

Task<void> TunnelServer::remove_when_unused(std::shared_ptr<Listener> listener) {
  auto all_connected = [](Listener* l) -> Task<void> {
    while (l->expected > 0) co_await l->changed.wait();
  };
  for (;;) {
    while (listener->connections > 0) co_await listener->changed.wait();
    if (listener->expected == 0 || env_.clock->now() >= listener->expected_until) break;
    co_await race(all_connected(listener.get()), env_.clock->sleep_until(listener->expected_until));
  }
  listeners_.erase({listener->node, listener->target});
}

Task<void> TunnelServer::assign_idle_connection(std::unique_ptr<Connection> connection) {
  const std::string node = connection->listener->node;
  if (!nodes_.contains(node)) co_return;
  const std::shared_ptr<TunneledNode> tunneled = nodes_[node];
  auto wait_for_idle = [](TunneledNode* s) -> Task<void> {
    while (s->idle_connections.empty()) co_await s->changed.wait();
  };
  const TimePoint start = env_.clock->now();
  while (tunneled->idle_connections.empty()) {
    // A burst of any size is served as long as the node keeps opening connections.
    const TimePoint deadline = std::max(start, tunneled->last_active) + kNextConnectionTimeout;
    if (env_.clock->now() >= deadline) {
      log::warn("membership", "no tunnel connection is available for the node", {{"node", node}});
      co_return;
    }
    co_await race(wait_for_idle(tunneled.get()), env_.clock->sleep_until(deadline));
  }
  IdleConnection* idle = tunneled->idle_connections.front();
  tunneled->idle_connections.pop_front();
  tunneled->last_active = env_.clock->now();
  idle->client = std::move(connection);
  idle->taken.notify_all();
}

Task<void> TunnelServer::stop() {
  stopped_ = true;
  co_await tasks_.cancel_and_join();
  listeners_.clear();
}

}  // namespace skiff::membership
