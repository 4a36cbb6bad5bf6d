#include "healthz.hpp"

#include "skiff/lib/base/log.hpp"
#include "skiff/node/proxy/proxy.hpp"

namespace skiff::proxy {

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
  http::Response response = http::Response::text(ok ? 200 : 503, api::to_json(body));
  response.headers.set("Content-Type", "application/json");
  response.headers.set("X-Content-Type-Options", "nosniff");
  exchange.respond(std::move(response));
}

}  // namespace skiff::proxy
