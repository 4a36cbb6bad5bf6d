#include "healthz.hpp"

#include "skiff/api/helpers/views.hpp"
#include "skiff/base/log.hpp"

namespace skiff::proxy {

void Healthz::listen() {
  if (port_ == 0 || server_) return;
  http::ServerOptions options;
  options.address = address_;
  options.port = port_;
  options.port_flag = "--bind-address";
  options.name = "proxy health";
  server_ = std::make_unique<http::Server>(env_, *this, std::move(options));
  const Result<void> open = server_->listen();
  if (open) return;
  log::warn("proxy", "failed to open the health check port", {{"error", open.error()}});
  server_.reset();
}

Task<void> Healthz::stop() {
  if (server_) co_await server_->stop(Duration(0));
  server_.reset();
}

void Healthz::record_sync(bool succeeded) {
  healthy_ = succeeded;
  if (succeeded) last_updated_ = env_.clock->wall();
}

void Healthz::set_node(const api::Object& node) {
  eligible_ = !node.deleting();
  for (const auto taint : api::corev1::Node(node.root()).spec().taints()) {
    if (taint.key() == "ToBeDeletedByClusterAutoscaler") eligible_ = false;
  }
}

Task<void> Healthz::handle(http::Request request, http::Exchange& exchange) {
  const bool live = request.path == "/livez";
  if (!live && request.path != "/healthz") {
    exchange.respond(http::Response::text(404, "404 page not found\n"));
    co_return;
  }
  const bool ok = healthy_ && (live || eligible_);
  api::Value body = api::Value::object({{"lastUpdated", format_time(last_updated_)},
                                        {"currentTime", format_time(env_.clock->wall())},
                                        {"healthy", ok}});
  if (!live) body.set("nodeEligible", eligible_);
  http::Response response = http::Response::text(ok ? 200 : 503, api::to_json(body));
  response.headers.set("Content-Type", "application/json");
  exchange.respond(std::move(response));
}

}  // namespace skiff::proxy
