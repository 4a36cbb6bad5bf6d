#include "proxy/routing.hpp"

#include "skiff/base/loop_allowance.hpp"

namespace skiff::ingress {
namespace {

void find_match(const http::Request& request, RouteMatch& match, const Route** last_tried) {
  match.route = match.router->find(request.connection->local_port, request, last_tried);
  if (match.route == nullptr || match.route->rewrite_template.empty()) return;
  match.groups = match.router->groups(*match.route, plain_path(request.path));
}

// "default" for "ingress/default/web".
std::string namespace_of(const Route& route) {
  const std::size_t begin = route.name.find('/') + 1;
  return route.name.substr(begin, route.name.find('/', begin) - begin);
}

}  // namespace

Task<void> Routing::set_routes(std::vector<Route> routes) {
  auto build = [&routes] { return std::make_shared<const Router>(std::move(routes)); };
  router_ = co_await thread_.run(build);
}

bool Routing::find_on_loop(const http::Request& request, RouteMatch& match,
                           std::string& queue) const {
  match.router = router_;
  const Route* last_tried = nullptr;
  if (LoopAllowance().attempt([&] { find_match(request, match, &last_tried); })) return true;
  queue = namespace_of(*last_tried);
  return false;
}

Task<void> Routing::find_on_thread(const http::Request* request, RouteMatch* match,
                                   std::string queue) {
  struct Place {
    decltype(queues_)& all;
    decltype(queues_)::iterator queue;
    std::list<Signal>::iterator turn;

    bool is_first() const { return turn == queue->second.begin(); }
    ~Place() {
      queue->second.erase(turn);
      if (queue->second.empty()) {
        all.erase(queue);
      } else {
        queue->second.front().notify_all();
      }
    }
  };
  const auto own = queues_.try_emplace(std::move(queue)).first;
  const Place place{queues_, own, own->second.emplace(own->second.end(), executor_)};
  while (!place.is_first()) co_await place.turn->wait();
  auto find = [request, match] { find_match(*request, *match, nullptr); };
  co_await thread_.run(find);
}

}  // namespace skiff::ingress
