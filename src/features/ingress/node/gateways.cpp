#include "node/gateways.hpp"

#include <algorithm>

namespace skiff::ingress {
using api::ObjectPtr;

Gateways::Gateways(Env env, client::Client& client, client::Informer& services,
                   std::function<void()> changed)
    : env_(env),
      client_(client),
      changed_(std::move(changed)),
      first_(env.executor),
      gateways_informer_(env, client),
      others_(env, client),
      known_{others_.get(gateway_kind("gatewayclasses")),
             gateways_informer_.get(gateway_kind("gateways")),
             others_.get(gateway_kind("httproutes")),
             others_.get(gateway_kind("grpcroutes")),
             others_.get(gateway_kind("referencegrants", "v1beta1")),
             others_.get(client::resources::kNamespaces),
             services} {
  const auto handler = [this](const ObjectPtr& before, const ObjectPtr& now) {
    on_object_changed(before, now);
  };
  for (client::Informer* i : {&known_.gateways, &known_.classes, &known_.routes,
                              &known_.grpc_routes, &known_.grants, &known_.namespaces}) {
    i->add_handler(handler);
  }
  services.add_handler([this](const ObjectPtr& before, const ObjectPtr& now) {
    const auto type_of = [](const ObjectPtr& s) {
      return corev1::Service(s->root()).spec().type().str();
    };
    if (!before || !now || type_of(before) != type_of(now)) on_object_changed(before, now);
  });
}

void Gateways::on_object_changed(const ObjectPtr& before, const ObjectPtr& now) {
  const bool same = before && now && (*before)["spec"] == (*now)["spec"] &&
                    before->labels() == now->labels() && before->deleting() == now->deleting();
  if (same) return;
  first_.notify_all();
  if (ready_) changed_();
}

Task<void> Gateways::run(TaskGroup* group) {
  Duration pause = 1s;
  client::ListOptions one;
  one.limit = 1;
  for (;;) {
    const auto listed = co_await client_.list(gateway_kind("gateways"), one);
    if (listed) break;
    co_await env_.clock->sleep_for(pause);
    pause = std::min<Duration>(pause * 2, 1min);
  }
  gateways_informer_.start(*group);
  while (known_.gateways.all().empty()) co_await first_.wait();
  others_.start(*group);
  for (client::Informer* i :
       {&known_.classes, &known_.routes, &known_.grants, &known_.namespaces}) {
    co_await i->wait_synced();
  }
  ready_ = true;
  changed_();
}

Task<GatewayPlan> Gateways::plan(WebPorts web) const {
  // An invalid certificate is replaced by the default one and reported in the listener's status.
  return plan_gateways(ready_ ? known_.world() : GatewayInputs(), web);
}

}  // namespace skiff::ingress
