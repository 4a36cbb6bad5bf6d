// Selects the handler for an authorized request, and applies flow control and metrics to it.
#pragma once

#include "aggregator/proxy.hpp"
#include "handlers/connect.hpp"
#include "handlers/metrics_api.hpp"
#include "handlers/non_resource.hpp"
#include "handlers/pod_log.hpp"
#include "handlers/resources.hpp"
#include "handlers/reviews.hpp"
#include "handlers/routes.hpp"
#include "handlers/watch_stream.hpp"
#include "proxy/proxy.hpp"
#include "request/context.hpp"
#include "request/metrics.hpp"
#include "request/tenant_requests.hpp"

namespace skiff::apiserver {

// Handlers run on the event loop and do not own their dependencies. If one returns an error before
// it has responded, the router sends the error as a Status.
struct Handlers {
  ResourceHandler resources;
  WatchHandler watch;
  ReviewHandler reviews;
  MetricsApiHandler metrics_api;
  PodLogHandler pod_log;
  ConnectHandler connect;
  ProxyHandler proxy;
  AggregatorProxy aggregator_proxy;
  NonResourceHandler non_resource;
  RouteHandler routes;
};

class Router {
 public:
  Router(Env env, registry::Registry& registry, FlowControl& flow_control, RequestMetrics& metrics,
         Handlers& handlers, Duration request_timeout)
      : env_(env),
        registry_(registry),
        flow_control_(flow_control),
        metrics_(metrics),
        handlers_(handlers),
        request_timeout_(request_timeout) {}

  // Not a coroutine: returns the task that serves the request.
  Task<void> route(std::unique_ptr<Context> context, http::Exchange* exchange);
  const Route* find_route(std::string_view path) const { return handlers_.routes.find(path); }
  // See ApiServer::mount().
  void mount(std::string prefix, http::Handler* handler) {
    mounts_.emplace_back(std::move(prefix), handler);
  }

 private:
  Task<void> serve(std::unique_ptr<Context> context, http::Exchange* exchange);
  Task<Result<http::Response>> serve_resource(Context* c);
  Task<void> serve_long_running(std::unique_ptr<Context> c, http::Exchange* exchange);

  Env env_;
  registry::Registry& registry_;
  FlowControl& flow_control_;
  RequestMetrics& metrics_;
  Handlers& handlers_;
  Duration request_timeout_;
  TenantRequests tenant_requests_;
  std::vector<std::pair<std::string, http::Handler*>> mounts_;  // by path prefix
};

}  // namespace skiff::apiserver
