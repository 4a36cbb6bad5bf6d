#include "node/gateways.hpp"

#include "skiff/base/backoff.hpp"

namespace skiff::ingress {

Gateways::Gateways(Env env, client::Client& client, client::InformerFactory& shared,
                   std::function<void()> changed)
    : env_(env),
      client_(client),
      changed_(std::move(changed)),
      first_(env.executor),
      gateways_informer_(env, client),
      others_(env, client),
      known_({.gateways = gateways_informer_,
              .grpc_routes = others_,
              .other_gateway_kinds = others_,
              .namespaces = others_,
              .services = shared}) {
  const auto handler = [this](const auto& before, const auto& now) {
    if (!affects_gateways(before, now)) return;
    first_.notify_all();
    if (ready_) changed_();
  };
  known_.add_gateway_api_handler(handler);
  known_.namespaces.add_handler(handler);
  known_.services.add_handler([handler](const auto& before, const auto& now) {
    if (!before || !now || before->spec().type() != now->spec().type()) handler(before, now);
  });
}

Task<void> Gateways::run(TaskGroup* group) {
  Backoff backoff(1s, 1min);
  client::ListOptions one;
  one.limit = 1;
  for (;;) {
    const auto listed = co_await client_.list(gateway_kind("gateways"), one);
    if (listed) break;
    co_await env_.clock->sleep_for(backoff.next());
  }
  gateways_informer_.start(*group);
  while (known_.gateways.size() == 0) co_await first_.wait();
  others_.start(*group);
  co_await known_.classes.wait_synced();
  co_await known_.http_routes.wait_synced();
  co_await known_.grants.wait_synced();
  co_await known_.namespaces.wait_synced();
  ready_ = true;
  changed_();
}

Task<GatewayPlan> Gateways::plan(WebPorts web) const {
  // An invalid certificate is replaced by the default one and reported in the listener's status.
  return plan_gateways(ready_ ? known_.world() : GatewayInputs(), web);
}

}  // namespace skiff::ingress
