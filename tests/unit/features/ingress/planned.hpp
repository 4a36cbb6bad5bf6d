#pragma once

#include "config/plan.hpp"
#include "skiff/lib/base/program.hpp"

namespace skiff::ingress {

// Runs plan_ingresses() on an event loop of its own.
inline IngressPlan planned(std::vector<Ptr<networkingv1::Ingress>> ingresses, WebPorts ports) {
  IngressPlan plan;
  const auto run = [&]() -> Task<void> { plan = co_await plan_ingresses(ingresses, {}, ports); };
  asio::io_context loop;
  run_to_completion(loop, run());
  return plan;
}

}  // namespace skiff::ingress
