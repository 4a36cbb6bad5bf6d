#include "tunnel/server.hpp"

#include <algorithm>

#include "skiff/api/schema.hpp"
#include "skiff/apiserver/apiserver.hpp"
#include "tunnel/tcp_stream.hpp"

namespace skiff::app {
namespace {

using asio::ip::tcp;

constexpr std::string_view kUserPrefix = "system:node:";
constexpr Duration kDirectConnectTimeout = 2s;  // until a node counts as out of reach
constexpr Duration kPatience = 10s;             // for a connection that the node opens
constexpr std::size_t kMostPorts = 100;         // of one node
const std::string kHere = "127.0.0.1:";

std::string address_of(const api::Object& node) {
  for (const api::Value& a : node["status"]["addresses"].items()) {
    if (a["type"].as_string() == "InternalIP") return a["address"].as_string();
  }
  return "";
}

}  // namespace

// A connection that waits to be used.
struct Tunnels::Spare {
  explicit Spare(Executor executor) : taken(std::move(executor)) {}
  Signal taken;
  std::unique_ptr<http::ByteStream> other;  // what it is to be joined with
  std::string target;                       // and where it shall lead
};

Tunnels::Tunnels(Env env, registry::Registry& registry)
    : env_(env), registry_(registry), changed_(env.executor), tasks_(env.executor) {}
Tunnels::~Tunnels() = default;

std::string Tunnels::node_of(const http::Request& request) const {
  const auto& certificate = request.connection->client_certificate;
  if (!certificate || certificate->not_after < env_.clock->wall()) return "";
  const auto& groups = certificate->organizations;
  const bool member = std::find(groups.begin(), groups.end(), "system:nodes") != groups.end();
  const std::string& name = certificate->common_name;
  return member && name.starts_with(kUserPrefix) ? name.substr(kUserPrefix.size()) : "";
}

// An address that the node calls its own but does not come from may well be another machine's here.
Task<bool> Tunnels::reachable(std::string name, std::string peer) {
  const auto item = registry_.get({api::find_resource("", "v1", "nodes"), "", name, ""});
  if (!item) co_return false;
  const registry::ObjectPtr node = registry::object_of(*item);
  if (address_of(*node) != peer) co_return false;
  const auto port = (*node)["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].as_int(10250);
  const auto connected = co_await PlainStream::connect(env_, peer, static_cast<std::uint16_t>(port),
                                                       kDirectConnectTimeout);
  co_return connected.has_value();
}

void Tunnels::enter(const std::string& name, Spare* spare) {
  Site& site = sites_[name];
  if (site.connections++ == 0) log::info("app", "node tunnel connected", {{"node", name}});
  site.spares.push_back(spare);
  changed_.notify_all();
}

void Tunnels::leave(const std::string& name, Spare* spare) {
  const auto site = sites_.find(name);
  site->second.spares.remove(spare);
  if (--site->second.connections > 0) return;
  sites_.erase(site);
  changed_.notify_all();
}

Task<void> Tunnels::handle(http::Request request, http::Exchange& exchange) {
  const std::string name = node_of(request);
  if (name.empty()) {
    const Error refused{Code::forbidden, "a node client certificate is required"};
    exchange.respond(apiserver::status_response(refused));
    co_return;
  }
  const std::string peer = request.connection->peer_address;
  const bool direct = !sites_.contains(name) && co_await reachable(name, peer);
  if (direct) {
    http::Response not_needed;
    not_needed.status = 204;
    exchange.respond(std::move(not_needed));
    co_return;
  }
  request = http::Request();  // this may last for days
  http::Headers headers;
  headers.add("Upgrade", kTunnelProtocol);
  const auto stream = co_await exchange.upgrade(std::move(headers));
  if (!stream) co_return;
  Spare spare(env_.executor);
  enter(name, &spare);
  struct Leaver {
    Tunnels* self;
    const std::string& name;
    Spare* spare;
    ~Leaver() { self->leave(name, spare); }
  } const leaver{this, name, &spare};
  // The node says nothing before it is asked: whatever can be read is its leaving.
  auto gone = [](http::ByteStream* bytes) -> Task<void> { co_await bytes->read(); };
  auto taken = [](Spare* s) -> Task<void> {
    while (!s->other) co_await s->taken.wait();
  };
  auto leaving = gone(*stream);
  auto taking = taken(&spare);
  co_await race(std::move(leaving), std::move(taking));
  if (!spare.other) co_return;
  http::Buffers whereto;
  whereto.emplace_back(spare.target + "\n");
  const Result<void> sent = co_await (*stream)->write(std::move(whereto));
  if (sent) co_await http::join(env_.clock, *stream, spare.other.get());
}

std::string Tunnels::way(const std::string& node, const std::string& target) {
  const auto site = sites_.find(node);
  if (site == sites_.end() || stopped_) return "";
  std::map<std::string, int>& ports = site->second.ports;
  const auto known = ports.find(target);
  if (known != ports.end()) return kHere + std::to_string(known->second);
  const auto acceptor = std::make_shared<tcp::acceptor>(env_.executor);
  const tcp::endpoint here(asio::ip::address_v4::loopback(), 0);
  boost::system::error_code ec;
  acceptor->open(here.protocol(), ec);
  if (!ec) acceptor->bind(here, ec);
  if (!ec) acceptor->listen(asio::socket_base::max_listen_connections, ec);
  if (ec || ports.size() >= kMostPorts) {
    log::warn("app", "failed to listen on a local tunnel port",
              {{"node", node}, {"error", ec.message()}});
    return kHere + "0";  // where nobody answers
  }
  const int port = acceptor->local_endpoint(ec).port();
  ports[target] = port;
  tasks_.spawn("tunnel to " + node, accept_all(acceptor, node, target));
  return kHere + std::to_string(port);
}

Task<void> Tunnels::accept_all(std::shared_ptr<tcp::acceptor> port, std::string node,
                               std::string target) {
  // The port goes with the node's last connection: whoever comes next has another.
  auto gone = [](Tunnels* self, std::string name) -> Task<void> {
    while (self->sites_.contains(name)) co_await self->changed_.wait();
  };
  auto accept = [](Tunnels* self, std::shared_ptr<tcp::acceptor> from, std::string name,
                   std::string where) -> Task<void> {
    for (;;) {
      boost::system::error_code ec;
      tcp::socket socket(self->env_.executor);
      co_await from->async_accept(socket, asio::redirect_error(asio::use_awaitable, ec));
      if (ec) {
        co_await self->env_.clock->sleep_for(100ms);
        continue;
      }
      auto carrying = self->carry(std::move(socket), name, where);
      self->tasks_.spawn("tunnel connection", std::move(carrying));
    }
  };
  auto going = gone(this, node);
  auto accepting = accept(this, port, node, target);
  co_await race(std::move(accepting), std::move(going));
}

Task<void> Tunnels::carry(tcp::socket socket, std::string node, std::string target) {
  const TimePoint end = env_.clock->now() + kPatience;
  while (env_.clock->now() < end) {
    const auto site = sites_.find(node);
    if (site == sites_.end()) co_return;
    std::list<Spare*>& spares = site->second.spares;
    if (!spares.empty()) {
      Spare* spare = spares.front();
      spares.pop_front();
      spare->target = std::move(target);
      spare->other = std::make_unique<PlainStream>(std::move(socket));
      spare->taken.notify_all();
      co_return;
    }
    auto waiting = changed_.wait();
    auto ending = env_.clock->sleep_until(end);
    co_await race(std::move(waiting), std::move(ending));
  }
  log::warn("app", "no tunnel connection is available for the node", {{"node", node}});
}

Task<void> Tunnels::stop() {
  stopped_ = true;
  tasks_.cancel();
  co_await tasks_.join();
}

}  // namespace skiff::app
