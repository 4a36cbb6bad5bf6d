#include "node/gateway_watcher.hpp"

#include "skiff/lib/base/backoff.hpp"

namespace skiff::ingress {

GatewayWatcher::GatewayWatcher(Env env, client::Client& client, client::InformerFactory& shared,
                               std::function<void()> changed)
    : env_(env),
      client_(client),
      changed_(std::move(changed)),
      object_changed_(env.executor),
      gateways_factory_(env, client),
      others_factory_(env, client),
      informers_({.gateways = gateways_factory_,
                  .optional_kinds = others_factory_,
                  .other_gateway_kinds = others_factory_,
                  .namespaces = others_factory_,
                  .services = shared}) {
  const auto handler = [this](const auto& before, const auto& now) {
    if (!affects_gateways(before, now)) return;
    object_changed_.notify_all();
    if (ready_) changed_();
  };
  informers_.for_each_gateway_kind([&](auto objects) { objects.add_handler(handler); });
  informers_.namespaces.add_handler(handler);
  informers_.services.add_handler([handler](const auto& before, const auto& now) {
    if (!before || !now || before->spec().type() != now->spec().type() ||
        before->spec().ports() != now->spec().ports()) {
      handler(before, now);
    }
  });
}

Task<Result<client::List>> GatewayWatcher::list_one() {
  client::ListOptions first_page;
  first_page.limit = 1;
  co_return co_await client_.list(gateway_resource("gateways"), first_page);
}

Task<bool> GatewayWatcher::is_reachable() {
  const auto listed = co_await list_one();
  co_return listed || listed.error().code == Code::not_found ||
      listed.error().code == Code::forbidden;
}

Task<void> GatewayWatcher::run(TaskGroup* group) {
  Backoff backoff(1s, 1min);
  for (;;) {
    const auto listed = co_await list_one();
    had_none_ |=
        listed ? listed->items.empty()
               : listed.error().code == Code::not_found || listed.error().code == Code::forbidden;
    object_changed_.notify_all();
    if (listed) break;
    co_await env_.clock->sleep_for(backoff.next());
  }
  gateways_factory_.start(*group);
  co_await informers_.gateways.wait_synced();
  while (had_none_ && informers_.gateways.size() == 0) co_await object_changed_.wait();
  others_factory_.start(*group);
  co_await informers_.classes.wait_synced();
  co_await informers_.http_routes.wait_synced();
  co_await informers_.grants.wait_synced();
  co_await informers_.namespaces.wait_synced();
  co_await informers_.wait_for_optional_kinds(env_, &client_);
  ready_ = true;
  object_changed_.notify_all();
  changed_();
}

Task<void> GatewayWatcher::wait_synced() {
  while (!synced()) co_await object_changed_.wait();
}

Ptr<GatewayRoute> GatewayWatcher::find_route(std::string_view kind,
                                             const NamespacedName& key) const {
  const auto& routes = kind == "grpcroute"  ? informers_.grpc_routes
                       : kind == "tlsroute" ? informers_.tls_routes
                                            : informers_.http_routes;
  return routes.get(key);
}

Task<GatewayPlan> GatewayWatcher::plan(WebPorts web_ports) const {
  // An invalid certificate is replaced by the default one and reported in the listener's status.
  const bool is_complete = ready_;
  GatewayPlan planned = co_await plan_gateways(informers_.inputs(), web_ports);
  if (is_complete) co_return planned;
  // A policy may be missing, so nothing is served. The known hosts stay closed to Ingresses.
  GatewayPlan reserved;
  reserved.claims = std::move(planned.claims);
  co_return reserved;
}

}  // namespace skiff::ingress
