#include "policy/cors.hpp"

#include <algorithm>

#include "config/host_owners.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

// Every wildcard reads the origin, so one that cannot be a scheme, a host and a port matches none.
constexpr std::size_t kMaxOriginBytes = kMaxHostBytes + 64;

// A "*" in `pattern` stands for one DNS label.
bool origin_matches(std::string_view pattern, std::string_view origin) {
  const std::size_t star = pattern.find('*');
  if (star == pattern.npos) return pattern == origin;
  if (origin.size() > kMaxOriginBytes || !origin.starts_with(pattern.substr(0, star))) return false;
  const std::size_t end = origin.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-", star);
  return end != origin.npos && end > star && origin.substr(end) == pattern.substr(star + 1);
}

std::string canonical_origin(std::string_view origin) {
  std::string out = lower(origin);
  const std::string_view default_port = out.starts_with("https:") ? ":443" : ":80";
  if (out.ends_with(default_port)) out.resize(out.size() - default_port.size());
  return out;
}

// A "*" in `allowed` stands for any number of DNS labels or, by itself, for any origin.
bool filter_allows(std::string_view allowed, std::string_view canonical) {
  if (allowed == "*") return true;
  const std::string pattern = canonical_origin(allowed);
  const std::size_t star = pattern.find('*');
  if (star == pattern.npos) return pattern == canonical;
  if (canonical.size() > kMaxOriginBytes) return false;
  const std::string_view suffix = std::string_view(pattern).substr(star + 1);
  if (canonical.size() < pattern.size() || !canonical.starts_with(pattern.substr(0, star)) ||
      !canonical.ends_with(suffix)) {
    return false;
  }
  return canonical.substr(star, canonical.size() - star - suffix.size())
             .find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-.") == canonical.npos;
}

}  // namespace

// Browsers reject "*" for requests with credentials, so the request's values are repeated instead.
Verdict apply_cors(const CorsFilter& cors, const http::Request& request, HeaderChanges& response) {
  const std::string_view origin = request.headers.get("Origin");
  const std::string_view method = request.headers.get("Access-Control-Request-Method");
  const bool preflight =
      request.method == http::Method::options && !origin.empty() && !method.empty();
  const auto set = [&](const char* name, std::string_view value) {
    if (!value.empty()) response.set.emplace_back(name, value);
  };
  const auto allows = [canonical = canonical_origin(origin)](const std::string& allowed) {
    return filter_allows(allowed, canonical);
  };
  response.add.emplace_back("Vary", "Origin");
  // The filter decides, whatever the backend allows.
  response.remove.insert(response.remove.end(),
                         {"Access-Control-Allow-Origin", "Access-Control-Allow-Credentials"});
  if (!origin.empty() && std::ranges::any_of(cors.origins, allows)) {
    set("Access-Control-Allow-Origin", origin);
    set("Access-Control-Allow-Credentials", cors.credentials ? "true" : "");
    set("Access-Control-Expose-Headers", cors.expose_headers);
    if (preflight) {
      const std::string_view headers = request.headers.get("Access-Control-Request-Headers");
      set("Access-Control-Allow-Methods", cors.methods == "*" ? method : cors.methods);
      set("Access-Control-Allow-Headers", cors.headers == "*" ? headers : cors.headers);
      set("Access-Control-Max-Age", fmt::to_string(cors.max_age));
    }
  }
  if (!preflight) return {};
  return DirectResponse{204, ""};
}

Verdict apply_cors(const nginx::Cors& cors, const http::Request& request, HeaderChanges& response) {
  std::string origin = "*";
  if (std::ranges::count(cors.origins, origin) == 0) {
    response.add.emplace_back("Vary", "Origin");
    origin = request.headers.get("Origin");
    const auto matches = [lowered = lower(origin)](const std::string& pattern) {
      return origin_matches(pattern, lowered);
    };
    if (std::ranges::none_of(cors.origins, matches)) return {};
  }
  Fields& headers = response.set;
  headers.emplace_back("Access-Control-Allow-Origin", std::move(origin));
  if (cors.credentials) headers.emplace_back("Access-Control-Allow-Credentials", "true");
  headers.emplace_back("Access-Control-Allow-Methods", cors.methods);
  headers.emplace_back("Access-Control-Allow-Headers", cors.headers);
  if (!cors.expose_headers.empty()) {
    headers.emplace_back("Access-Control-Expose-Headers", cors.expose_headers);
  }
  headers.emplace_back("Access-Control-Max-Age", fmt::to_string(cors.max_age));
  if (request.method != http::Method::options) return {};
  return DirectResponse{204, ""};
}

}  // namespace skiff::ingress
