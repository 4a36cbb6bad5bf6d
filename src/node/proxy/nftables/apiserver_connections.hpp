// Resets clients' connections to API servers that have left the Service default/kubernetes. A
// server leaves when it is down, partitioned or stalled; its clients would otherwise wait for
// minutes, or watch without receiving events.
#pragma once

#include <optional>
#include <set>

#include "model/services.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::proxy {

struct ApiServerPort {
  Target frontend;        // the cluster IP
  std::set<Target> live;  // never empty
  bool operator==(const ApiServerPort&) const = default;
};

class ApiServerConnections {
 public:
  explicit ApiServerConnections(Env env) : env_(env) {}

  // Call on the node's strand after each sync, once the rules lead to `port.live`. Failures are
  // logged.
  Task<void> sync(ApiServerPort port);

 private:
  Env env_;
  std::optional<ApiServerPort> known_;
};

}  // namespace skiff::proxy
