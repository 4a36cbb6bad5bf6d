#include "healthz.hpp"

#include "skiff/api/value.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/node/proxy/proxy.hpp"

namespace skiff::proxy {

namespace {

http::Response health_response(bool ok, const api::Value& body) {
  http::Response response = http::Response::text(ok ? 200 : 503, api::to_json(body));
  response.headers.set("Content-Type", "application/json");
  response.headers.set("X-Content-Type-Options", "nosniff");
  return response;
}

}  // namespace

void Healthz::listen() {
  constexpr std::uint16_t kStatusPort = 10249;
  if (port_ == 0 || !servers_.empty()) return;
  open(address_, port_);
  if (port_ == kHealthPort) open("127.0.0.1", kStatusPort);
}

void Healthz::open(const std::string& address, std::uint16_t port) {
  http::ServerOptions options;
  options.address = address;
  options.port = port;
  options.port_flag = "--bind-address";
  options.name = "proxy health";
  auto server = std::make_unique<http::Server>(env_, *this, std::move(options));
  if (const Result<void> listening = server->listen(); !listening) {
    log::warn("proxy", "failed to open a health check port", {{"error", listening.error()}});
    return;
  }
  servers_.push_back(std::move(server));
}

Task<void> Healthz::stop() {
  for (const auto& server : servers_) co_await server->stop(Duration(0));
  servers_.clear();
}

void Healthz::record_sync(bool succeeded) {
  healthy_until_ =
      succeeded ? TimePoint::max() : std::min<TimePoint>(healthy_until_, env_.clock->now() + 1min);
  if (succeeded) last_updated_ = env_.clock->wall();
}

bool Healthz::is_healthy() const { return env_.clock->now() < healthy_until_; }

void Healthz::set_node(api::corev1::Node node) {
  eligible_ = !node.deleting();
  for (const auto taint : node.spec().taints()) {
    if (taint.key() == "ToBeDeletedByClusterAutoscaler") eligible_ = false;
  }
}

Task<void> Healthz::handle(http::Request request, http::Exchange& exchange) {
  if (request.path == "/proxyMode") {
    exchange.respond(http::Response::text(200, mode_));
    co_return;
  }
  const bool is_livez = request.path == "/livez";
  if (!is_livez && request.path != "/healthz") {
    exchange.respond(http::Response::text(404, "404 page not found\n"));
    co_return;
  }
  const bool ok = is_healthy() && (is_livez || eligible_);
  api::Value body = api::Value::object({{"lastUpdated", format_time(last_updated_)},
                                        {"currentTime", format_time(env_.clock->wall())},
                                        {"healthy", is_healthy()}});
  if (!is_livez) body.set("nodeEligible", eligible_);
  exchange.respond(health_response(ok, body));
}

class HealthPorts::Port final : public http::Handler {
 public:
  Port(Env env, const Healthz& proxy, const std::string& address, api::NamespacedName service,
       std::uint16_t port)
      : proxy_(proxy),
        port_(port),
        service_(std::move(service)),
        server_(env, *this, {.address = address, .port = port, .name = "health check node port"}) {}

  Result<void> listen() { return server_.listen(); }
  Task<void> stop() { return server_.stop(Duration(0)); }
  std::uint16_t port() const { return port_; }
  void set_endpoints(std::size_t n) { local_endpoints_ = n; }

  Task<void> handle(http::Request, http::Exchange& exchange) override {
    api::Value body = api::Value::object(
        {{"service", api::Value::object({{"namespace", service_.ns}, {"name", service_.name}})},
         {"localEndpoints", local_endpoints_},
         {"serviceProxyHealthy", proxy_.is_healthy()}});
    http::Response response = health_response(local_endpoints_ > 0 && proxy_.is_healthy(), body);
    response.headers.set("X-Load-Balancing-Endpoint-Weight", fmt::to_string(local_endpoints_));
    exchange.respond(std::move(response));
    co_return;
  }

 private:
  const Healthz& proxy_;
  std::uint16_t port_;
  api::NamespacedName service_;
  std::size_t local_endpoints_ = 0;
  http::Server server_;
};

HealthPorts::HealthPorts(Env env, const Healthz& proxy, bool v6)
    : env_(env), proxy_(proxy), wildcard_(v6 ? "::" : "0.0.0.0") {}
HealthPorts::~HealthPorts() = default;

Task<void> HealthPorts::sync(HealthMap wanted,
                             std::optional<std::vector<netlink::IpAddress>> addresses) {
  std::map<Key, Health> listeners;
  for (const auto& [service, health] : wanted) {
    if (!addresses) {
      listeners[Key(service, wildcard_)] = health;
      continue;
    }
    for (const netlink::IpAddress& a : *addresses) listeners[Key(service, a.to_string())] = health;
  }
  std::vector<Key> obsolete;
  for (const auto& [key, port] : ports_) {
    const auto it = listeners.find(key);
    if (it == listeners.end() || it->second.port != port->port()) obsolete.push_back(key);
  }
  for (const Key& key : obsolete) {
    const std::unique_ptr<Port> port = std::move(ports_.extract(key).mapped());
    co_await port->stop();
  }
  for (const auto& [key, health] : listeners) {
    auto& port = ports_[key];
    if (!port) {
      auto created = std::make_unique<Port>(env_, proxy_, key.second, key.first, health.port);
      if (const auto open = created->listen(); !open) {
        log::warn("proxy", "failed to open the health check NodePort of a Service",
                  {{"service", key.first.to_string()}, {"error", open.error()}});
        ports_.erase(key);
        continue;
      }
      port = std::move(created);
    }
    port->set_endpoints(health.endpoints);
  }
}

Task<void> HealthPorts::stop() { return sync(HealthMap(), std::nullopt); }

}  // namespace skiff::proxy
