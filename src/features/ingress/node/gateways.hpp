// Watches Gateway API objects, whose CRDs may be absent or unused. Use only on the event loop.
#pragma once

#include <functional>

#include "config/gateway_informers.hpp"
#include "config/gateway_plan.hpp"

namespace skiff::ingress {

class Gateways {
 public:
  // Gets the informer of Services from `shared`. `changed` is called when the result of plan() may
  // have changed.
  Gateways(Env env, client::Client& client, client::InformerFactory& shared,
           std::function<void()> changed);

  // Waits for the CRDs, then for the first Gateway, before watching the other kinds.
  Task<void> run(TaskGroup* group);
  Task<GatewayPlan> plan(WebPorts web) const;

 private:
  Env env_;
  client::Client& client_;
  std::function<void()> changed_;
  Signal first_;
  client::InformerFactory gateways_informer_;
  client::InformerFactory others_;
  GatewayInformers known_;
  bool ready_ = false;
};

}  // namespace skiff::ingress
