// Serves Options::routes and /skiff/v1/store.
#pragma once

#include "authz/authorizer.hpp"
#include "handlers/history_access.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

class RouteHandler {
 public:
  RouteHandler(registry::Registry& registry, Authorizer& authorizer, HistoryAccess& history_access,
               const Options& options);

  // Returns null if no route has this path.
  const Route* find(std::string_view path) const;
  // Whether serve() is responsible, which it is also for unknown paths below /skiff/v1.
  static bool handles(const Context& c);
  // Always responds, also on errors.
  Task<void> serve(Context* c, http::Exchange* exchange);

 private:
  Authorizer& authorizer_;
  HistoryAccess& history_access_;
  std::vector<Route> routes_;
};

}  // namespace skiff::apiserver
