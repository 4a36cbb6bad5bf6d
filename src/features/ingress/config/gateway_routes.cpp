// The rules of one HTTPRoute or GRPCRoute: matches, filters, backends.
#include <re2/re2.h>

#include <algorithm>

#include "config/gateway_plan.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/base/text.hpp"

namespace skiff::ingress {
namespace {

Fields fields_of(const Value& list) {
  Fields out;
  for (const Value& f : list.items()) {
    out.emplace_back(f["name"].as_string(), f["value"].as_string());
  }
  return out;
}

void add_changes(const Value& modifier, HeaderChanges& changes) {
  std::ranges::move(fields_of(modifier["set"]), std::back_inserter(changes.set));
  std::ranges::move(fields_of(modifier["add"]), std::back_inserter(changes.add));
  for (const Value& name : modifier["remove"].items()) changes.remove.push_back(name.as_string());
}

std::optional<PathChange> path_of(const Value& path) {
  const std::string& type = path["type"].as_string();
  if (type == "ReplaceFullPath") return PathChange{false, path["replaceFullPath"].as_string()};
  if (type == "ReplacePrefixMatch") return PathChange{true, path["replacePrefixMatch"].as_string()};
  return std::nullopt;
}

Redirect redirect_of(const Value& filter) {
  Redirect out;
  out.scheme = filter["scheme"].as_string();
  out.host = filter["hostname"].as_string();
  out.port = static_cast<std::uint16_t>(filter["port"].as_int());
  out.path = path_of(filter["path"]);
  out.status = static_cast<int>(filter["statusCode"].as_int(302));
  return out;
}

Mirror mirror_of(const Value& filter, const std::string& ns) {
  Mirror out;
  const Value& backend = filter["backendRef"];
  const std::string& other = backend["namespace"].as_string();
  const PoolSource pool{{other.empty() ? ns : other, backend["name"].as_string()},
                        std::to_string(backend["port"].as_int())};
  out.pool = pool.name();
  if (const Value& percent = filter["percent"]; !percent.is_null()) {
    out.part = static_cast<std::uint32_t>(percent.as_int());
    out.whole = 100;
  }
  if (const Value& fraction = filter["fraction"]; !fraction.is_null()) {
    out.part = static_cast<std::uint32_t>(fraction["numerator"].as_int());
    out.whole = static_cast<std::uint32_t>(fraction["denominator"].as_int(100));
  }
  return out;
}

void apply_filters(const Value& filters, const std::string& ns, Route& route,
                   const std::function<bool(const Value& backend)>& usable) {
  for (const Value& filter : filters.items()) {
    const std::string& type = filter["type"].as_string();
    if (type == "RequestHeaderModifier") {
      add_changes(filter["requestHeaderModifier"], route.request);
    } else if (type == "ResponseHeaderModifier") {
      add_changes(filter["responseHeaderModifier"], route.response);
    } else if (type == "RequestRedirect") {
      route.redirect = redirect_of(filter["requestRedirect"]);
    } else if (type == "URLRewrite") {
      route.rewrite = path_of(filter["urlRewrite"]["path"]);
      route.new_host = filter["urlRewrite"]["hostname"].as_string();
    } else if (type == "RequestMirror" && usable(filter["requestMirror"]["backendRef"])) {
      route.mirrors.push_back(mirror_of(filter["requestMirror"], ns));
    }
  }
}

WeightedBackend backend_of(const Value& backend, const std::string& route_ns) {
  const std::string& ns = backend["namespace"].as_string();
  const PoolSource pool{{ns.empty() ? route_ns : ns, backend["name"].as_string()},
                        std::to_string(backend["port"].as_int())};
  WeightedBackend share;
  share.pool = pool.name();
  for (const Value& filter : backend["filters"].items()) {
    const std::string& type = filter["type"].as_string();
    if (type == "RequestHeaderModifier")
      add_changes(filter["requestHeaderModifier"], share.request);
    if (type == "ResponseHeaderModifier") {
      add_changes(filter["responseHeaderModifier"], share.response);
    }
  }
  return share;
}

// Exact ones and regular expressions, names in lower case where case does not matter.
void add_matches(const Value& list, bool any_case, Fields& exact, Fields& patterns) {
  for (const Value& f : list.items()) {
    const std::string& name = f["name"].as_string();
    Fields& to = f["type"].as_string() == "RegularExpression" ? patterns : exact;
    to.emplace_back(any_case ? lower(name) : name, f["value"].as_string());
  }
}

void apply_match(const Value& match, Route& route) {
  route.exact = match["path"]["type"].as_string() == "Exact";
  route.pattern = match["path"]["type"].as_string() == "RegularExpression";
  if (const Value& path = match["path"]["value"]; path.is_string()) route.path = path.as_string();
  route.method = match["method"].as_string();
  add_matches(match["headers"], true, route.headers, route.header_patterns);
  add_matches(match["queryParams"], false, route.query, route.query_patterns);
}

// A gRPC call is a request for "/SERVICE/METHOD". The longest service takes precedence, then the
// longest method.
void apply_grpc_match(gatewayv1::GRPCRouteMatch match, Route& route) {
  constexpr std::size_t kMaxMethodLength = 1024;
  add_matches(match.headers().json(), true, route.headers, route.header_patterns);
  const std::string &service = match.method().service(), &method = match.method().method();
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

std::uint32_t timeout_of(const Value& timeouts) {
  // That of one try is never the longer of the two.
  auto limit = api::parse_go_duration(timeouts["backendRequest"].as_string());
  const auto whole = api::parse_go_duration(timeouts["request"].as_string());
  if (whole && (!limit || limit->count() == 0)) limit = whole;
  if (!limit) return 0;
  // The Gateway API defines zero as no timeout, or else the longest possible one: 49 days here.
  constexpr std::int64_t kMaxTimeout = std::numeric_limits<std::uint32_t>::max();
  const std::int64_t ms = std::chrono::duration_cast<std::chrono::milliseconds>(*limit).count();
  return static_cast<std::uint32_t>(ms <= 0 ? kMaxTimeout : std::min(ms, kMaxTimeout));
}

}  // namespace

std::string route_name(const api::Object& route) {
  return lower(route["kind"].as_string()) + "/" + route.key().to_string();
}

std::vector<Route> routes_of(const api::Object& object, const std::vector<std::string>& hosts,
                             std::uint16_t port,
                             const std::function<bool(const Value& backend)>& usable) {
  std::vector<Route> out;
  for (const Value& rule : object["spec"]["rules"].items()) {
    Route base;
    base.name = route_name(object);
    base.ports = {port};
    base.deep = true;
    base.refused = !unsupported_in_route_rule(rule).restricting.empty();
    base.timeout = timeout_of(rule["timeouts"]);
    apply_filters(rule["filters"], object.ns(), base, usable);
    for (const Value& backend : rule["backendRefs"].items()) {
      WeightedBackend share = backend_of(backend, object.ns());
      if (!usable(backend)) share.pool.clear();
      share.weight = static_cast<std::uint32_t>(backend["weight"].as_int(1));
      base.shares.push_back(std::move(share));
    }
    std::vector<Value> matches(rule["matches"].items().begin(), rule["matches"].items().end());
    if (matches.empty()) matches.emplace_back();
    for (const std::string& host : hosts) {
      for (const Value& match : matches) {
        Route route = base;
        route.host = host;
        if (object["kind"].as_string() == "GRPCRoute") {
          apply_grpc_match(gatewayv1::GRPCRouteMatch(match), route);
        } else {
          apply_match(match, route);
        }
        out.push_back(std::move(route));
      }
    }
  }
  return out;
}

}  // namespace skiff::ingress
