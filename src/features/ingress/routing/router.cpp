#include "routing/router.hpp"

#include <re2/re2.h>

#include <algorithm>
#include <tuple>

#include "skiff/api/regex.hpp"
#include "skiff/lib/base/loop_allowance.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

// "/shop" is a prefix of "/shop" and "/shop/cart", not of "/shopping".
bool has_path_prefix(std::string_view prefix, std::string_view path) {
  while (prefix.ends_with('/')) prefix.remove_suffix(1);
  return path.starts_with(prefix) && (path.size() == prefix.size() || path[prefix.size()] == '/');
}

bool is_ingress_pattern(const Route& route) {
  return route.pattern && route.path.starts_with(kPatternStart) &&
         route.path.ends_with(kPatternEnd);
}

// Uses the length of the original path; otherwise the pattern for "/" would outrank "/admin".
std::size_t path_length(const Route& route) {
  if (route.specificity != 0) return route.specificity;
  const std::size_t added = kPatternStart.size() + kPatternEnd.size();
  return route.path.size() - (is_ingress_pattern(route) ? added : 0);
}

// The path as some backends read it: it ends at a NUL, a backslash separates segments, and
// ";parameters" are not part of a segment.
std::string lenient_path(std::string_view path) {
  std::string out;
  bool in_parameters = false;
  for (char c : path.substr(0, path.find('\0'))) {
    if (c == '\\') c = '/';
    in_parameters = c == ';' || (in_parameters && c != '/');
    if (!in_parameters) out += c;
  }
  return normalize_path(out);
}

void sort_by_precedence(std::vector<const Route*>& routes) {
  if (routes.size() < 2) return;
  std::ranges::stable_sort(routes, {}, &Route::created);
  std::map<std::string_view, std::string_view> first_namespace;  // by path
  std::set<const Route*> guards;
  for (const Route* r : routes) {
    const bool is_first = first_namespace.emplace(r->path, r->ns()).first->second == r->ns();
    if (is_first && (r->refused || r->restricted)) guards.insert(r);
  }
  std::ranges::stable_sort(routes, std::greater(), [&](const Route* r) {
    const bool is_guard = guards.contains(r);
    return std::tuple(r->exact, path_length(*r), !r->method.empty(),
                      r->headers.size() + r->header_patterns.size(),
                      r->query.size() + r->query_patterns.size(), is_guard && r->refused, is_guard);
  });
}

// `listener` and `owner` are those of the requested host, and may be null.
bool is_eligible(const Route& route, const GatewayListener* listener, const HostOwner* owner) {
  if (!route.listener) return owner == nullptr || owner->permits(route.ns());
  return listener != nullptr && listener->host == *route.listener &&
         (owner == nullptr || owner->permits(route.ns(), listener->claimant.gateway_ns));
}

// Whether newer namespaces must leave `path`, which `route` matches, to it.
bool is_protected(const Route& route, std::string_view path) {
  if (route.host.empty()) return false;
  if (route.refused || route.serves_sign_in) return true;
  return route.restricted &&
         (route.sign_in_path.empty() || !has_path_prefix(route.sign_in_path, path));
}

// Returns the first result of `find` that is not null, for the host patterns of the Gateway API
// that match `host`, from the most specific one to "".
template <class Find>
auto find_by_host(std::string_view host, const Find& find) {
  auto found = host.empty() ? nullptr : find(host);
  if (found == nullptr)
    found = find_by_wildcard(host, [&](std::string_view wildcard, bool) { return find(wildcard); });
  return found != nullptr ? found : find("");
}

}  // namespace

std::string normalize_path(std::string_view path) {
  std::string out = path.starts_with('/') ? "" : "/";
  while (!path.empty()) {
    const std::size_t end = std::min(path.find('/', 1), path.size());
    const std::string_view element = path.substr(0, end);
    path.remove_prefix(end);
    const bool last = path.empty();
    if (element == "/." || element == "/") {
      if (last) out += '/';
    } else if (element == "/..") {
      out.erase(std::min(out.rfind('/'), out.size()));
      if (last) out += '/';
    } else {
      out += element;
    }
  }
  return out;
}

std::string host_name(std::string_view authority) {
  if (authority.starts_with('[')) {
    authority = authority.substr(0, std::min(authority.find(']'), authority.size() - 1) + 1);
  } else {
    authority = authority.substr(0, authority.find(':'));
  }
  if (authority.ends_with('.')) authority.remove_suffix(1);
  return lower(authority);
}

struct Router::Patterns {
  using Pattern = std::shared_ptr<const api::Regex>;  // an invalid one matches nothing
  Pattern path;
  std::vector<std::pair<std::string, Pattern>> headers, query;

  // A router shares its patterns with the one that it replaces, so a change compiles only new ones.
  static inline thread_local std::map<std::pair<std::string, bool>, std::weak_ptr<const api::Regex>>
      in_use;  // NOLINT

  static Pattern compile(const std::string& text, bool match_bytes = false) {
    std::weak_ptr<const api::Regex>& known = in_use[{text, match_bytes}];
    if (Pattern pattern = known.lock()) return pattern;
    const Pattern created = std::make_shared<const api::Regex>(
        text, match_bytes ? api::RegexUse::byte_route : api::RegexUse::route);
    known = created;
    return created;
  }
  static bool full_match(const Pattern& pattern, std::string_view text, Budget& steps) {
    if (pattern->get() == nullptr || !steps.spend(pattern->match_steps(text))) return false;
    LoopAllowance::charge(pattern->match_steps(text));
    return re2::RE2::FullMatch(re2::StringPiece(text.data(), text.size()), *pattern->get());
  }
};

Router::~Router() = default;

Router::Router(std::vector<Route> routes, std::vector<GatewayListener> listeners, HostOwners owners)
    : routes_(std::move(routes)), owners_(std::move(owners)) {
  refusal_.refused = true;
  std::erase_if(Patterns::in_use, [](const auto& entry) { return entry.second.expired(); });
  for (Route& route : routes_) {
    // A Gateway's path is written as in a URL. It is decoded only here, as it may not be UTF-8.
    if (route.listener && !route.pattern) {
      if (auto decoded = http::percent_decode(route.path)) route.path = std::move(*decoded);
    }
    if (!route.pattern && route.header_patterns.empty() && route.query_patterns.empty()) continue;
    auto patterns = std::make_unique<Patterns>();
    // As in nginx, the pattern of an Ingress also matches paths that are not valid UTF-8.
    if (route.pattern) patterns->path = Patterns::compile(route.path, is_ingress_pattern(route));
    for (const auto& [name, text] : route.header_patterns) {
      patterns->headers.emplace_back(name, Patterns::compile(text));
    }
    for (const auto& [name, text] : route.query_patterns) {
      patterns->query.emplace_back(name, Patterns::compile(text));
    }
    patterns_.emplace(&route, std::move(patterns));
  }
  for (const Route& route : routes_) {
    for (const std::uint16_t port : route.ports) {
      Port& at = ports_[port];
      Hosts& hosts = route.is_tls_route ? at.tls_routes : at.hosts;
      (route.is_default_backend ? at.default_backends : hosts[route.host]).push_back(&route);
      at.users.ingresses |= !route.listener;
    }
  }
  for (const GatewayListener& listener : listeners) {
    Port& at = ports_[listener.port];
    at.listeners.emplace(listener.host, listener);
    at.users.gateways = true;
    at.users.http_listeners |= listener.mode == GatewayListener::Mode::http;
  }
  for (auto& [number, port] : ports_) {
    for (auto& [host, list] : port.hosts) sort_by_precedence(list);
    sort_by_precedence(port.default_backends);
  }
}

Router::PortUsers Router::users_of(std::uint16_t number) const {
  const auto port = ports_.find(number);
  return port == ports_.end() ? PortUsers() : port->second.users;
}

const HostOwner* Router::find_owner(std::uint16_t port, std::string_view host) const {
  return port == owners_.ports.http || port == owners_.ports.https ? owners_.find(host) : nullptr;
}

const GatewayListener* Router::find_listener(std::uint16_t number, std::string_view host) const {
  const auto port = ports_.find(number);
  if (port == ports_.end()) return nullptr;
  const HostOwner* owner = find_owner(number, host);
  return find_by_host(host, [&](std::string_view pattern) -> const GatewayListener* {
    const auto found = port->second.listeners.find(pattern);
    if (found == port->second.listeners.end()) return nullptr;
    const Claimant& by = found->second.claimant;
    return owner == nullptr || owner->permits(by.ns, by.gateway_ns) ? &found->second : nullptr;
  });
}

const Route* Router::find_tls_route(const GatewayListener& listener, std::string_view host) const {
  const Hosts& hosts = ports_.at(listener.port).tls_routes;
  const HostOwner* owner = find_owner(listener.port, host);
  return find_by_host(host, [&](std::string_view pattern) -> const Route* {
    const auto found = hosts.find(pattern);
    if (found == hosts.end()) return nullptr;
    const auto route = std::ranges::find_if(
        found->second, [&](const Route* r) { return is_eligible(*r, &listener, owner); });
    return route == found->second.end() ? nullptr : *route;
  });
}

bool Router::matches(const Route& route, std::string_view path, const http::Request& request,
                     MatchState& state) const {
  const auto known = patterns_.find(&route);
  const Patterns* patterns = known == patterns_.end() ? nullptr : known->second.get();
  if (patterns != nullptr && state.last_tried != nullptr) *state.last_tried = &route;
  if (route.pattern) {
    // No other pattern matches invalid UTF-8, which must not be a way around a refusal.
    const bool needs_utf8 = route.refused && !is_ingress_pattern(route);
    if (needs_utf8 && !state.spend(path.size())) return false;
    if (needs_utf8) LoopAllowance::charge(path.size());
    const bool undecidable = needs_utf8 && !api::is_utf8(path);
    if (!undecidable && !Patterns::full_match(patterns->path, path, state)) return false;
  } else if (route.exact ? route.path != path : !has_path_prefix(route.path, path)) {
    return false;
  }
  if (!route.method.empty() && route.method != request.method_name) return false;
  const auto has = [](const std::string* value, const auto& wanted) {
    return value != nullptr && *value == wanted.second;
  };
  const auto fits = [&state](const std::string* value, const auto& wanted) {
    return value != nullptr && Patterns::full_match(wanted.second, *value, state);
  };
  const auto header = [&](const auto& f) { return has(state.fields->header(f.first), f); };
  const auto parameter = [&](const auto& f) { return has(state.fields->parameter(f.first), f); };
  if (!std::ranges::all_of(route.headers, header)) return false;
  if (!std::ranges::all_of(route.query, parameter)) return false;
  if (patterns == nullptr) return true;
  const auto header_fits = [&](const auto& f) { return fits(state.fields->header(f.first), f); };
  const auto parameter_fits = [&](const auto& f) {
    return fits(state.fields->parameter(f.first), f);
  };
  return std::ranges::all_of(patterns->headers, header_fits) &&
         std::ranges::all_of(patterns->query, parameter_fits);
}

const Route* Router::first_match(const std::vector<const Route*>& routes, std::string_view path,
                                 const http::Request& request, bool multi_label,
                                 MatchState& state) const {
  for (const Route* route : routes) {
    if ((!multi_label || route->multi_label_wildcard) &&
        is_eligible(*route, state.listener, state.owner) && matches(*route, path, request, state))
      return route;
  }
  return nullptr;
}

const Route* Router::find(std::uint16_t number, const http::Request& request,
                          const Route** last_tried) const {
  const auto port = ports_.find(number);
  if (port == ports_.end()) return nullptr;
  const std::string path = normalize_path(request.path);
  constexpr std::size_t kMaxSteps = 100'000'000;
  FieldIndex fields(request);
  MatchState state{Budget(kMaxSteps), last_tried, &fields};
  state.host = host_name(request.headers.get("Host"));
  state.owner = find_owner(number, state.host);
  if (port->second.users.gateways) state.listener = find_listener(number, state.host);
  const Route* route = find_path(port->second, path, request, state);
  constexpr std::string_view kAmbiguous(";\\\0", 3);
  if (route == nullptr || route->refused || path.find_first_of(kAmbiguous) == std::string::npos) {
    return route;
  }
  // The request must be routable in both readings, unless the route names this very path.
  const Route* other = find_path(port->second, lenient_path(path), request, state);
  if (route->path == path) return route;
  if (other == nullptr || other->refused) return other;
  return other->restricted && other->name != route->name ? nullptr : route;
}

std::vector<std::string> Router::groups(const Route& route, std::string_view path) const {
  const auto known = patterns_.find(&route);
  if (known == patterns_.end() || !known->second->path || !known->second->path->get()) return {};
  const re2::RE2& pattern = *known->second->path->get();
  constexpr int kMaxGroups = 9;
  constexpr std::size_t kWorkPerCapturingStep = 4;
  LoopAllowance::charge(kWorkPerCapturingStep * known->second->path->match_steps(path));
  re2::StringPiece found[kMaxGroups + 1];
  const int count = std::min(pattern.NumberOfCapturingGroups(), kMaxGroups) + 1;
  pattern.Match({path.data(), path.size()}, 0, path.size(), re2::RE2::ANCHOR_BOTH, found, count);
  std::vector<std::string> out;
  for (int i = 0; i < count; ++i) out.emplace_back(found[i].begin(), found[i].end());
  return out;
}

const Route* Router::find_path(const Port& port, std::string_view path,
                               const http::Request& request, MatchState& state) const {
  const std::string& host = state.host;
  const auto find_route = [&](std::string_view pattern, bool multi_label) -> const Route* {
    if (const auto entry = owners_.hosts.find(pattern);
        state.owner != nullptr && !multi_label && entry != owners_.hosts.end() &&
        std::ranges::any_of(entry->second.refused,
                            [&](const std::string& ns) { return state.owner->permits(ns); })) {
      return &refusal_;
    }
    const auto found = port.hosts.find(pattern);
    if (found == port.hosts.end()) return nullptr;
    return first_match(found->second, path, request, multi_label, state);
  };
  const Route* route = host.empty() ? nullptr : find_route(host, false);
  if (route == nullptr) route = find_by_wildcard(host, find_route);
  if (route == nullptr) route = find_route("", false);
  if (route == nullptr) route = first_match(port.default_backends, path, request, false, state);
  // A route that was skipped may have been a restricted one.
  if (state.exceeded()) return nullptr;
  if (state.owner == nullptr || state.owner->closed || route == &refusal_) return route;
  if (route != nullptr && (state.owner->guests.empty() || is_protected(*route, path))) return route;
  return find_added_path(port, path, request, route, state);
}

bool Router::is_below(const Route& newer, const Route& older, const http::Request& request,
                      MatchState& state) const {
  if (newer.host != older.host) return older.host.empty() || newer.host == state.host;
  const std::string written = is_ingress_pattern(older)
                                  ? older.path.substr(kPatternStart.size(), path_length(older))
                                  : older.path;
  return !older.exact && path_length(newer) > path_length(older) &&
         !matches(newer, written, request, state);
}

// `state` is a copy, so that these patterns do not spend the owner's budget.
const Route* Router::find_added_path(const Port& port, std::string_view path,
                                     const http::Request& request, const Route* route,
                                     MatchState state) const {
  const HostOwner& owner = *state.owner;
  // The namespaces that have not named the host get only what nobody else serves.
  constexpr std::size_t kOthers = SIZE_MAX;
  const bool admits_others = route == nullptr && owner.holder.gateway_ns.empty();
  std::map<std::size_t, const Route*> best;  // of each guest
  const auto consider = [&](std::string_view ns, const Route* candidate) {
    const auto guest = owner.guests.find(ns);
    const std::size_t rank = guest == owner.guests.end() ? kOthers : guest->second;
    if (candidate->listener || (rank == kOthers && !admits_others) || owner.permits(ns) ||
        best.contains(rank))
      return;
    if (matches(*candidate, path, request, state)) best.emplace(rank, candidate);
  };
  for (const std::string& host : {state.host, wildcard_of(state.host), std::string()}) {
    if (const auto entry = owners_.hosts.find(host); entry != owners_.hosts.end()) {
      for (const std::string& ns : entry->second.refused) consider(ns, &refusal_);
    }
    if (const auto found = port.hosts.find(host); found != port.hosts.end()) {
      for (const Route* candidate : found->second) consider(candidate->ns(), candidate);
    }
  }
  for (const Route* candidate : port.default_backends) consider(candidate->ns(), candidate);
  const Route* chosen = route;
  for (const auto& [rank, candidate] : best) {
    if (chosen != nullptr && (rank == kOthers || !is_below(*candidate, *chosen, request, state)))
      continue;
    if (chosen == nullptr || !candidate->refused) chosen = candidate;
    if (is_protected(*candidate, path)) break;
  }
  return state.exceeded() ? route : chosen;
}

}  // namespace skiff::ingress
