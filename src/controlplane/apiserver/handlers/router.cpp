#include "handlers/router.hpp"

#include "handlers/encoding.hpp"
#include "request/context.hpp"
#include "request/priority_and_fairness.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::apiserver {
namespace {

// The deprecated ComponentStatus API. All components run in this process and report healthy.
Result<http::Response> component_statuses(Context& c, store::Revision revision, WallTime now) {
  c.warnings.emplace_back("v1 ComponentStatus is deprecated in v1.19+");
  registry::Listing listing;
  listing.revision = revision;
  SKIFF_TRY(const auto labels, api::LabelSelector::parse(c.request.query.get("labelSelector")));
  for (const std::string_view name : {"controller-manager", "etcd-0", "scheduler"}) {
    if (c.info.name.empty() ? !labels.matches(api::Value()) : c.info.name != name) continue;
    api::Document<api::corev1::ComponentStatus> doc;
    doc.edit().metadata().set_name(name);
    doc.edit().conditions().add().set_type("Healthy").set_status("True").set_message("ok");
    auto item = std::make_shared<store::Item>();
    item->value = api::to_json(doc.json());
    listing.items.push_back(std::move(item));
  }
  return computed_response(c, listing, now);
}

// Sets c.deadline. It limits only the calls of webhooks, because all else takes little time.
Result<void> read_timeout(Context& c, Duration longest) {
  c.deadline = c.received + longest;
  const std::string* text = c.request.query.find("timeout");
  if (text == nullptr || text->empty()) return {};
  const auto parsed = api::parse_go_duration(*text);
  if (!parsed)
    return bad_request("invalid timeout specified in the request URL - " + parsed.error().message);
  if (*parsed > Duration::zero()) c.deadline = c.received + std::min(*parsed, longest);
  return {};
}

// The HTTP server drops malformed parameters, as upstream's does. A write must not lose its dryRun
// or its selector that way.
Result<void> check_query_of_write(const http::Request& request) {
  const std::size_t start = request.target.find('?');
  if (request.method == http::Method::get || start == std::string::npos) return {};
  SKIFF_CHECK(http::Query::parse(std::string_view(request.target).substr(start + 1)));
  return {};
}

// A conversion is shared by reads and writes, and does not know its request.
bool may_call_conversion_webhook(const Context& c) {
  return c.resource && c.resource->custom && c.resource->custom->conversion;
}

struct Deprecation {
  std::string_view group, version, plural;
  api::Releases releases;
  std::string_view warning;
};

constexpr Deprecation kDeprecations[] = {
    {"", "v1", "endpoints", api::Releases::since(33),
     "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice"},
    {"flowcontrol.apiserver.k8s.io", "v1beta3", "flowschemas", api::Releases::until(31),
     "flowcontrol.apiserver.k8s.io/v1beta3 FlowSchema is deprecated in v1.29+, unavailable in "
     "v1.32+"},
    {"flowcontrol.apiserver.k8s.io", "v1beta3", "prioritylevelconfigurations",
     api::Releases::until(31),
     "flowcontrol.apiserver.k8s.io/v1beta3 PriorityLevelConfiguration is deprecated in v1.29+, "
     "unavailable in v1.32+"},
};

// Adds a warning if the API version is deprecated.
void warn_about_deprecation(Context& c) {
  if (!c.resource) return;
  for (const Deprecation& d : kDeprecations) {
    if (c.resource->is(d.group, d.plural) && c.resource->version == d.version &&
        d.releases.in_effect())
      c.warnings.emplace_back(d.warning);
  }
  if (!c.resource->custom) return;
  const std::string& warning = c.resource->custom->deprecation_warning;
  if (!warning.empty()) c.warnings.push_back(warning);
}

// A namespaced object needs a namespace in its path, and a cluster-scoped one must have none.
bool matches_scope(const api::Resource& resource, const RequestInfo& info) {
  if (!resource.namespaced || !info.ns.empty()) return resource.namespaced != info.ns.empty();
  return info.name.empty() && (!resource.custom || info.verb == "list" || info.verb == "watch");
}

// Refuses the paths and methods that upstream has no route for, and impossible names.
Result<void> check_route(const Context& c) {
  if (!c.resource) return not_found_path();
  const api::Resource& resource = *c.resource;
  const RequestInfo& info = c.info;
  if (!info.subresource.empty() && !resource.subresource(info.subresource))
    return resource.custom ? registry::not_found_error(resource, info.name) : not_found_path();
  if (!resource.custom && !info.rest.empty()) return not_found_path();
  if (resource.verbs == api::kCreate && !info.name.empty()) return not_found_path();
  if (info.is_watch_path || (!resource.custom && c.request.method == http::Method::head))
    return method_not_allowed();
  if (info.name == "." || info.name == ".." || info.name.find('%') != std::string::npos)
    return bad_request("a name may not be '.' or '..', nor contain '%'");
  return {};
}

bool is_long_running(const Context& c) {
  if (!c.resource) return false;
  const std::string& sub = c.info.subresource;
  // Permission on a subresource must not open a watch of the object itself.
  if (c.info.verb == "watch") return sub.empty();
  if (sub == "log") return c.info.verb == "get" && c.resource->is("", "pods");
  return is_connect_subresource(sub) && c.resource->subresource(sub) != nullptr;
}

}  // namespace

Task<void> Router::route(std::unique_ptr<Context> context, http::Exchange* exchange) {
  Context& c = *context;
  for (const auto& [prefix, handler] : mounts_) {
    if (c.info.path.starts_with(prefix)) return handler->handle(std::move(c.request), *exchange);
  }
  c.flow_schema = flow_control_.classify(*c.user, c.info);
  if (ApiServicePtr remote_service = handlers_.aggregator_proxy.find_service(c.info)) {
    return handlers_.aggregator_proxy.serve(std::move(context), exchange,
                                            std::move(remote_service));
  }
  if (c.info.is_resource) {
    c.resource = registry_.catalog().find(c.info.group, c.info.version, c.info.resource);
    if (c.resource && !matches_scope(*c.resource, c.info)) c.resource = {};
    warn_about_deprecation(c);
    if (is_long_running(c)) return serve_long_running(std::move(context), exchange);
  }
  Result<void> valid = check_query_of_write(c.request);
  if (valid) valid = read_timeout(c, request_timeout_);
  if (!valid) return reject(std::move(context), exchange, valid.error());
  return serve(std::move(context), exchange);
}

Task<void> Router::serve(std::unique_ptr<Context> context, http::Exchange* exchange) {
  Context& c = *context;
  if (RouteHandler::handles(c)) {
    co_await handlers_.routes.serve(&c, exchange);
    co_return;
  }
  const TimePoint queued = env_.clock->now();
  const auto seat = co_await acquire_seat(&flow_control_, &c);
  c.waited = env_.clock->now() - queued;
  if (c.audit) c.audit->set_queue_time(c.waited);
  const auto counted =
      seat ? tenant_requests_.admit(c.user->name, TenantRequests::Kind::ordinary) : seat.error();
  if (!counted) {
    metrics_.record_termination(429);
    co_return co_await reject(std::move(context), exchange, counted.error());
  }
  Result<http::Response> result = Error{};
  if (may_call_conversion_webhook(c)) {
    auto outcome = co_await race_for(serve_resource(&c), env_.clock->sleep_until(c.deadline));
    result = outcome ? std::move(*outcome) : request_timed_out();
  } else if (c.info.is_resource) {
    result = co_await serve_resource(&c);
  } else {
    result = co_await handlers_.non_resource.serve(&c);
  }
  http::Response response = result ? std::move(*result) : error_response(c, result.error());
  // A failed request may name any resource, and its response is not a list.
  if (result && c.info.verb == "list") {
    flow_control_.record_list(c.info.resource, http::total_size(response.body));
  }
  finish_response(c, response);
  metrics_.record(c, response.status, c.received);
  exchange->respond(std::move(response));
}

Task<Result<http::Response>> Router::serve_resource(Context* c) {
  SKIFF_CO_CHECK(check_route(*c));
  const api::Resource& resource = *c->resource;
  const std::string& verb = c->info.verb;
  if (verb == "get" || verb == "list") {
    if (resource.is("", "componentstatuses")) {
      co_return component_statuses(*c, registry_.store().revision(), env_.clock->wall());
    }
    if (resource.group == "metrics.k8s.io") co_return co_await handlers_.metrics_api.serve(c);
    co_return co_await handlers_.resources.read(c);
  }
  if (verb == "create" && is_review(resource)) co_return co_await handlers_.reviews.serve(c);
  if (verb == "create" || verb == "update" || verb == "patch") {
    co_return co_await handlers_.resources.write(c);
  }
  if (verb == "delete" || verb == "deletecollection") {
    co_return co_await handlers_.resources.remove(c);
  }
  co_return method_not_allowed();
}

Task<void> Router::serve_long_running(std::unique_ptr<Context> c, http::Exchange* exchange) {
  const InFlightGuard counted = metrics_.record_long_running();
  // A watch holds a seat only during initialization, and the others hold none.
  Result<FlowControl::Seat> seat = FlowControl::Seat();
  if (c->info.verb == "watch") seat = co_await acquire_seat(&flow_control_, c.get());
  using Kind = TenantRequests::Kind;
  const Kind kind = c->info.verb == "watch" ? Kind::watch : Kind::relayed;
  const auto lease = seat ? tenant_requests_.admit(c->user->name, kind) : seat.error();
  if (!lease) {
    metrics_.record_termination(429);
    co_return co_await reject(std::move(c), exchange, lease.error());
  }
  Result<void> done;
  if (c->info.verb == "watch") {
    const auto session = co_await handlers_.watch.begin(c.get(), exchange);
    *seat = FlowControl::Seat();
    if (session) {
      const std::string resource = c->info.resource;
      const RequestActivity activity(c->real_user, "watch", resource);
      c.reset();
      co_await WatchHandler::run(session->get());
      co_return;
    }
    done = session.error();
  } else if (c->info.subresource == "log") {
    done = co_await handlers_.pod_log.serve(c.get(), exchange);
  } else if (c->request.query.has("dryRun")) {
    done = bad_request("dryRun is not supported");
  } else {
    Result<api::Value> options = co_await admit_connection(&registry_, c.get());
    if (!options) {
      done = options.error();
    } else if (c->info.subresource == "proxy") {
      done = co_await handlers_.proxy.serve(&c, std::move(*options), exchange);
    } else {
      done = co_await handlers_.connect.serve(&c, std::move(*options), exchange);
    }
  }
  if (!done && !exchange->responded()) co_await reject(std::move(c), exchange, done.error());
}

}  // namespace skiff::apiserver
