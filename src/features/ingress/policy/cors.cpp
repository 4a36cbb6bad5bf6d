#include "policy/cors.hpp"

#include <algorithm>

#include "skiff/base/text.hpp"

namespace skiff::ingress {
namespace {

// A "*" in `pattern` stands for one DNS label.
bool origin_matches(std::string_view pattern, std::string_view origin) {
  const std::size_t star = pattern.find('*');
  if (star == pattern.npos) return pattern == origin;
  if (!origin.starts_with(pattern.substr(0, star))) return false;
  const std::size_t end = origin.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-", star);
  return end != origin.npos && end > star && origin.substr(end) == pattern.substr(star + 1);
}

}  // namespace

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
  headers.emplace_back("Access-Control-Max-Age", std::to_string(cors.max_age));
  if (request.method != http::Method::options) return {};
  return DirectResponse{204, ""};
}

}  // namespace skiff::ingress
