#include "handlers/routes.hpp"

#include "skiff/controlplane/apiserver/store_status.hpp"

namespace skiff::apiserver {
namespace {

class ServedCall final : public RouteCall {
 public:
  ServedCall(Context& c, http::Exchange& exchange, Authorizer& authorizer,
             HistoryAccess& history_access)
      : c_(c), exchange_(exchange), authorizer_(authorizer), history_access_(history_access) {}

  const http::Request& request() const override { return c_.request; }
  const Attributes& attributes() const override { return attributes_; }
  Task<Result<void>> authorize(Attributes a) override {
    const Authorization result = co_await authorizer_.authorize(c_.user.get(), &a);
    if (result.allowed()) co_return Result<void>();
    co_return forbidden_error(*c_.user, a);
  }
  Task<Result<store::Revision>> visible_after() override {
    return history_access_.visible_after(&c_);
  }
  void warn(std::string message) override { c_.warnings.push_back(std::move(message)); }
  void respond(http::Response response) override {
    finish_response(c_, response);
    exchange_.respond(std::move(response));
  }
  Task<Result<void>> start_stream(http::Response header) override {
    finish_response(c_, header);
    return exchange_.start(std::move(header));
  }
  http::Exchange& exchange() override { return exchange_; }

 private:
  Context& c_;
  http::Exchange& exchange_;
  Authorizer& authorizer_;
  HistoryAccess& history_access_;
  Attributes attributes_ = attributes_of(c_);
};

std::string_view leader_name(store::LeaderRole role) {
  if (role == store::LeaderRole::leader) return "here";
  return role == store::LeaderRole::follower ? "elsewhere" : "nobody";
}

Task<Result<void>> serve_store_status(registry::Registry* registry, std::string version,
                                      RouteCall* call) {
  const store::Store& s = registry->store();
  const registry::Options& o = registry->options();
  StoreStatus status{s.revision(), s.compacted(), s.window()};
  status.leader = leader_name(s.leader_role());
  if (const auto error = s.append_error()) status.failing = error->message;
  status.service_cidr = o.service_cidr;
  status.node_ports = fmt::format("{}-{}", o.node_port_min, o.node_port_max);
  status.version = std::move(version);
  call->respond(json_text_response(api::record_json(status)));
  co_return Result<void>();
}

}  // namespace

RouteHandler::RouteHandler(registry::Registry& registry, Authorizer& authorizer,
                           HistoryAccess& history_access, const Options& options)
    : authorizer_(authorizer), history_access_(history_access), routes_(options.routes) {
  routes_.push_back({.path = "/skiff/v1/store",
                     .serve = std::bind_front(serve_store_status, &registry, options.git_version)});
}

const Route* RouteHandler::find(std::string_view path) const {
  const auto found = std::ranges::find(routes_, path, &Route::path);
  return found == routes_.end() ? nullptr : &*found;
}

bool RouteHandler::handles(const Context& c) {
  return c.route || c.info.path.starts_with("/skiff/v1/");
}

Task<void> RouteHandler::serve(Context* c, http::Exchange* exchange) {
  const http::Method method = c->request.method;
  const bool get = method == http::Method::get || method == http::Method::head;
  const bool post = method == http::Method::post && c->route && c->route->allows_post;
  ServedCall call(*c, *exchange, authorizer_, history_access_);
  Result<void> served = not_found_path();
  if (!get && !post) {
    served = method_not_allowed();
  } else if (c->route) {
    served = co_await c->route->serve(&call);
  }
  if (!served && !exchange->responded()) call.respond(status_response(served.error()));
}

}  // namespace skiff::apiserver
