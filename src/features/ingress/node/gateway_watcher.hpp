// Watches Gateway API objects, whose CRDs may be absent or unused. Use only on the node's strand.
#pragma once

#include <functional>

#include "config/gateway_informers.hpp"
#include "config/gateway_plan.hpp"

namespace skiff::ingress {

class GatewayWatcher {
 public:
  // Gets the informer of Services from `shared`. `changed` is called when the result of plan() may
  // have changed.
  GatewayWatcher(Env env, client::Client& client, client::InformerFactory& shared,
                 std::function<void()> changed);

  // Waits for the CRDs, then for the first Gateway, before watching the other kinds.
  Task<void> run(TaskGroup* group);
  // Returns once plan() has the Gateways that existed when run() began.
  Task<void> wait_synced();
  bool synced() const noexcept { return ready_ || had_none_; }
  // Whether an API server answers a request for Gateways, if only to say that there is no CRD.
  Task<bool> is_reachable();
  Task<GatewayPlan> plan(WebPorts web_ports) const;
  // `kind` is in lower case, as in route_name(). Null if there is none.
  Ptr<GatewayRoute> find_route(std::string_view kind, const NamespacedName& key) const;

 private:
  Task<Result<client::List>> list_one();

  Env env_;
  client::Client& client_;
  std::function<void()> changed_;
  Signal object_changed_;
  client::InformerFactory gateways_factory_;
  client::InformerFactory others_factory_;
  GatewayInformers informers_;
  bool ready_ = false;
  bool had_none_ = false;
};

}  // namespace skiff::ingress
