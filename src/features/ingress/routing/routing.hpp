// Finds the routes of requests without letting expensive regular expressions hold the proxy's event
// loop (docs/decisions/0026-memory-and-offloading.md). Use only on that loop.
#pragma once

#include "routing/router.hpp"
#include "routing/shared_thread.hpp"

namespace skiff::ingress {

struct RouteMatch {
  std::shared_ptr<const Router> router;  // keeps `route` alive
  const Route* route = nullptr;
  std::vector<std::string> groups;  // for the route's rewrite_template
};

class Routing {
 public:
  // `thread` has one thread, which compiles all patterns and runs the expensive matches.
  Routing(Executor executor, BlockingPool& thread)
      : thread_(thread), matching_(std::move(executor), thread) {}

  // Applies to new requests, once it has returned. One call at a time.
  Task<void> set_routes(std::vector<Route> routes, std::vector<GatewayListener> listeners = {},
                        HostOwners owners = HostOwners());
  const std::shared_ptr<const Router>& router() const noexcept { return router_; }

  // Returns false if the request needs find_on_thread(), whose `ns` it then sets.
  bool find_on_loop(const http::Request& request, RouteMatch& match, std::string& ns) const;
  // Requests of one namespace wait in order, and the namespaces take turns.
  Task<void> find_on_thread(const http::Request* request, RouteMatch* match, std::string ns);

 private:
  BlockingPool& thread_;
  SharedThread matching_;
  std::shared_ptr<const Router> router_ = std::make_shared<const Router>(std::vector<Route>());
};

}  // namespace skiff::ingress
