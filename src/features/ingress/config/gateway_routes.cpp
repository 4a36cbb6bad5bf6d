// The rules of one route: matches, filters, backends.
#include <re2/re2.h>

#include <algorithm>
#include <set>

#include "config/gateway_plan.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

// Of the headers in one list whose names differ only in case, only the first counts.
template <class Header>
void add_headers(ListView<Header> headers, Fields& to) {
  std::set<std::string> names;
  for (const auto header : headers) {
    if (names.insert(lower(header.name())).second) to.emplace_back(header.name(), header.value());
  }
}

void add_changes(gatewayv1::HTTPHeaderFilter filter, HeaderChanges& changes) {
  add_headers(filter.set(), changes.set);
  add_headers(filter.add(), changes.add);
  for (const auto& name : filter.remove()) changes.remove.push_back(name);
}

void add_header_changes(gatewayv1::RouteFilter filter, HeaderChanges& request,
                        HeaderChanges& response) {
  if (filter.type() == "RequestHeaderModifier") {
    add_changes(filter.request_header_modifier(), request);
  } else if (filter.type() == "ResponseHeaderModifier") {
    add_changes(filter.response_header_modifier(), response);
  }
}

std::optional<PathChange> path_of(gatewayv1::HTTPPathModifier path) {
  if (path.type() == "ReplaceFullPath") return PathChange{false, path.replace_full_path()};
  if (path.type() == "ReplacePrefixMatch") return PathChange{true, path.replace_prefix_match()};
  return std::nullopt;
}

Redirect redirect_of(gatewayv1::HTTPRequestRedirectFilter filter) {
  Redirect out{filter.scheme(), filter.hostname(), static_cast<std::uint16_t>(filter.port()),
               path_of(filter.path())};
  if (filter.has_status_code()) out.status = static_cast<int>(filter.status_code());
  return out;
}

CorsFilter cors_of(gatewayv1::HTTPCORSFilter filter) {
  const auto text = [](ListView<std::string> list) { return join(api::to_vector(list), ", "); };
  CorsFilter out{api::to_vector(filter.allow_origins()), text(filter.allow_methods()),
                 text(filter.allow_headers()), text(filter.expose_headers()),
                 filter.allow_credentials()};
  if (filter.has_max_age()) out.max_age = static_cast<std::uint32_t>(filter.max_age());
  return out;
}

Mirror mirror_of(gatewayv1::HTTPRequestMirrorFilter filter, BackendTarget target) {
  Mirror out{.pool = std::move(target.pool), .tls = std::move(target.tls)};
  if (filter.has_percent()) {
    out.numerator = static_cast<std::uint32_t>(filter.percent());
    out.denominator = 100;
  }
  if (const auto fraction = filter.fraction(); fraction.is_set()) {
    out.numerator = static_cast<std::uint32_t>(fraction.numerator());
    out.denominator =
        fraction.has_denominator() ? static_cast<std::uint32_t>(fraction.denominator()) : 100;
  }
  return out;
}

void apply_filters(ListView<gatewayv1::RouteFilter> filters, Route& route,
                   const ResolveBackend& resolve) {
  for (const auto filter : filters) {
    add_header_changes(filter, route.request, route.response);
    if (filter.type() == "RequestRedirect") {
      route.redirect = redirect_of(filter.request_redirect());
    } else if (filter.type() == "URLRewrite") {
      route.rewrite = path_of(filter.url_rewrite().path());
      route.new_host = filter.url_rewrite().hostname();
    } else if (filter.type() == "CORS") {
      route.cors = cors_of(filter.cors());
    } else if (filter.type() == "RequestMirror") {
      const auto mirror = filter.request_mirror();
      BackendTarget target = resolve(mirror.backend_ref());
      if (!target.pool.empty()) route.mirrors.push_back(mirror_of(mirror, std::move(target)));
    }
  }
}

WeightedBackend backend_of(gatewayv1::BackendRef backend, const ResolveBackend& resolve) {
  BackendTarget target = resolve(gatewayv1::BackendObjectReference(backend.json()));
  WeightedBackend out{.pool = std::move(target.pool), .tls = std::move(target.tls)};
  if (backend.has_weight()) out.weight = static_cast<std::uint32_t>(backend.weight());
  for (const auto filter : backend.filters()) add_header_changes(filter, out.request, out.response);
  return out;
}

// Sorts `matches` into `exact` and `patterns`. With `any_case`, names are stored in lower case.
// Only the first match of a name counts.
void add_matches(ListView<gatewayv1::NameValueMatch> matches, bool any_case, Fields& exact,
                 Fields& patterns) {
  std::set<std::string> names;
  for (const auto match : matches) {
    const auto [name, is_first] = names.insert(any_case ? lower(match.name()) : match.name());
    Fields& to = match.type() == "RegularExpression" ? patterns : exact;
    if (is_first) to.emplace_back(*name, match.value());
  }
}

void apply_match(gatewayv1::HTTPRouteMatch match, Route& route) {
  route.exact = match.path().type() == "Exact";
  route.pattern = match.path().type() == "RegularExpression";
  if (match.path().has_value()) route.path = match.path().value();
  route.method = match.method();
  add_matches(match.headers(), true, route.headers, route.header_patterns);
  add_matches(match.query_params(), false, route.query, route.query_patterns);
}

// A gRPC call is a request for "/SERVICE/METHOD". The longest service takes precedence, then the
// longest method.
void apply_grpc_match(gatewayv1::GRPCRouteMatch match, Route& route) {
  constexpr std::size_t kMaxMethodLength = 1024;
  add_matches(match.headers(), true, route.headers, route.header_patterns);
  const auto &service = match.method().service(), &method = match.method().method();
  route.specificity =
      static_cast<std::uint32_t>(service.size() * (kMaxMethodLength + 1) + method.size());
  const bool regex = match.method().type() == "RegularExpression";
  if (!regex && (!service.empty() || method.empty())) {
    route.exact = !method.empty();
    route.path = "/" + service + (route.exact ? "/" + method : "");
    return;
  }
  const auto segment = [regex](std::string_view text) {
    if (text.empty()) return std::string("[^/]+");
    if (!regex) return re2::RE2::QuoteMeta(std::string(text));
    if (text.starts_with('^')) text.remove_prefix(1);
    if (text.ends_with('$')) text.remove_suffix(1);
    return "(?:" + std::string(text) + ")";
  };
  route.pattern = true;
  route.path = "/" + segment(service) + "/" + segment(method);
}

std::uint32_t timeout_of(gatewayv1::HTTPRouteTimeouts timeouts) {
  // The Gateway API does not allow backendRequest to be longer than request.
  auto timeout = api::parse_go_duration(timeouts.backend_request());
  const auto request_timeout = api::parse_go_duration(timeouts.request());
  if (request_timeout && (!timeout || timeout->count() == 0)) timeout = request_timeout;
  if (!timeout) return 0;
  // The Gateway API defines zero as no timeout, or else the longest possible one: 49 days here.
  constexpr std::int64_t kMaxTimeout = std::numeric_limits<std::uint32_t>::max();
  const std::int64_t ms = std::chrono::duration_cast<std::chrono::milliseconds>(*timeout).count();
  return static_cast<std::uint32_t>(ms <= 0 ? kMaxTimeout : std::min(ms, kMaxTimeout));
}

}  // namespace

std::string route_name(GatewayRoute route) {
  return lower(route.kind()) + "/" + route.key().to_string();
}

std::vector<Route> routes_of(GatewayRoute object, const std::vector<std::string_view>& hosts,
                             const ResolveBackend& resolve) {
  std::vector<Route> out;
  for (const auto rule : object.spec().rules()) {
    Route base;
    base.name = route_name(object);
    base.created = object.metadata().creation_timestamp();
    base.is_tls_route = object.kind() == "TLSRoute";
    base.multi_label_wildcard = true;
    base.refused = !unsupported_in_route_rule(rule).restricting.empty();
    base.timeout = timeout_of(rule.timeouts());
    apply_filters(rule.filters(), base, resolve);
    for (const auto backend : rule.backend_refs()) {
      base.backends.push_back(backend_of(backend, resolve));
    }
    // A rule without matches has one that is unset, and applies to all requests.
    const std::size_t matches = std::max<std::size_t>(rule.matches().size(), 1);
    for (const std::string_view host : hosts) {
      for (std::size_t i = 0; i < matches; ++i) {
        Route& route = out.emplace_back(base);
        route.host = host;
        if (object.kind() == "GRPCRoute") {
          apply_grpc_match(gatewayv1::GRPCRouteMatch(rule.matches()[i].json()), route);
        } else {
          apply_match(rule.matches()[i], route);
        }
      }
    }
  }
  return out;
}

}  // namespace skiff::ingress
