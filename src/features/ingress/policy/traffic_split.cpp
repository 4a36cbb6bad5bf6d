#include "policy/traffic_split.hpp"

#include <re2/re2.h>

#include "routing/headers.hpp"
#include "skiff/lib/base/loop_allowance.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

std::string_view cookie_of(const http::Request& request, std::string_view name) {
  for (std::string_view cookies : request.headers.all("Cookie")) {
    while (!cookies.empty()) {
      std::string_view value = trim(next_token(cookies, ';'));
      if (next_token(value, '=') == name) return value;
    }
  }
  return "";
}

const nginx::Affinity* affinity_of(const Admission& admission) {
  if (!admission.policy || !admission.policy->settings.affinity) return nullptr;
  return &*admission.policy->settings.affinity;
}

std::optional<bool> always_or_never(std::string_view value) {
  if (value == "always" || value == "never") return value == "always";
  return std::nullopt;
}

// This runs on the event loop. A canary restricts nothing, so a value may be left unmatched.
bool matches_cheaply(const re2::RE2& pattern, const std::string& value) {
  const auto steps = static_cast<std::uint64_t>(pattern.ProgramSize()) * value.size();
  return steps <= LoopAllowance::kWork && re2::RE2::PartialMatch(value, pattern);
}

std::optional<bool> decide_by_header(const Policy& canary, const http::Request& request) {
  const nginx::Canary& rules = *canary.settings.canary;
  const std::string* value = rules.header.empty() ? nullptr : request.headers.find(rules.header);
  if (value == nullptr) return std::nullopt;
  if (rules.header_value.empty() && !canary.canary_pattern) return always_or_never(*value);
  const bool matches = canary.canary_pattern ? matches_cheaply(*canary.canary_pattern, *value)
                                             : *value == rules.header_value;
  return matches ? std::optional(true) : std::nullopt;
}

}  // namespace

bool goes_to_canary(const Admission& admission, const Policy& canary, const Backends& backends,
                    Random& random) {
  const Route& route = *admission.route;
  if (!canary.settings.canary || !backends.has_endpoints(route.canary_pool)) return false;
  const nginx::Canary& rules = *canary.settings.canary;
  if (rules.sticky) {
    if (pinned_endpoint(admission, backends, route.backends.front().pool)) return false;
    if (pinned_endpoint(admission, backends, route.canary_pool)) return true;
  }
  std::optional<bool> decision = decide_by_header(canary, *admission.request);
  if (!decision && !rules.cookie.empty()) {
    decision = always_or_never(cookie_of(*admission.request, rules.cookie));
  }
  return decision ? *decision : random.below(rules.total) < rules.weight;
}

EndpointPtr pinned_endpoint(const Admission& admission, const Backends& backends,
                            const std::string& pool) {
  const nginx::Affinity* affinity = affinity_of(admission);
  if (affinity == nullptr) return nullptr;
  return backends.find(pool, cookie_of(*admission.request, affinity->cookie));
}

std::string affinity_cookie(const Admission& admission, const Endpoint& endpoint) {
  const nginx::Affinity* affinity = affinity_of(admission);
  if (affinity == nullptr || cookie_of(*admission.request, affinity->cookie) == endpoint.id) {
    return "";
  }
  std::string path = affinity->path;
  if (path.empty()) {
    path = admission.route->pattern ? "/" : http::percent_encode(admission.route->path, "/");
  }
  std::string cookie = affinity->cookie + "=" + endpoint.id + "; Path=" + path + "; HttpOnly";
  if (affinity->max_age != 0) cookie += fmt::format("; Max-Age={}", affinity->max_age);
  if (!affinity->domain.empty()) cookie += "; Domain=" + affinity->domain;
  if (!affinity->same_site.empty()) cookie += "; SameSite=" + affinity->same_site;
  if (affinity->secure || over_tls(*admission.request)) cookie += "; Secure";
  return cookie;
}

}  // namespace skiff::ingress
