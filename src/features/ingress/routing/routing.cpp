#include "routing/routing.hpp"

#include "skiff/lib/base/loop_allowance.hpp"

namespace skiff::ingress {
namespace {

void find_match(const http::Request& request, RouteMatch& match, const Route** last_tried) {
  match.route = match.router->find(request.connection->local_port, request, last_tried);
  if (match.route == nullptr || match.route->rewrite_template.empty()) return;
  match.groups = match.router->groups(*match.route, normalize_path(request.path));
}

}  // namespace

Task<void> Routing::set_routes(std::vector<Route> routes, std::vector<GatewayListener> listeners,
                               HostOwners owners) {
  router_ = co_await thread_.run([&routes, &listeners, &owners] {
    return std::make_shared<const Router>(std::move(routes), std::move(listeners),
                                          std::move(owners));
  });
}

bool Routing::find_on_loop(const http::Request& request, RouteMatch& match, std::string& ns) const {
  match.router = router_;
  const Route* last_tried = nullptr;
  if (LoopAllowance().attempt([&] { find_match(request, match, &last_tried); })) return true;
  ns = last_tried->ns();
  return false;
}

Task<void> Routing::find_on_thread(const http::Request* request, RouteMatch* match,
                                   std::string ns) {
  return matching_.run(std::move(ns), [request, match] { find_match(*request, *match, nullptr); });
}

}  // namespace skiff::ingress
