#include "request_checks.hpp"
#include "skiff/lib/base/text.hpp"

#include <algorithm>
#include <vector>

namespace skiff::dashboard {
namespace {

constexpr std::string_view kTokenProtocol = "skiff.token.";

// "localhost:8080" without the port; "[::1]" keeps its brackets.
std::string_view host_name(std::string_view host) {
  const std::size_t bracket = host.find(']');
  const std::size_t colon = host.find(':', bracket == std::string_view::npos ? 0 : bracket);
  return host.substr(0, colon);
}

bool is_loopback_name(std::string_view name) {
  return name == "localhost" || name == "[::1]" || name.ends_with(".localhost") ||
         (name.starts_with("127.") && name.find_first_not_of("0123456789.") == name.npos);
}

// Whether segment `i` of /api/VERSION/[namespaces/NS/]RESOURCE/NAME, or of the same path below
// /apis/GROUP, is NS or NAME.
bool is_name(const std::vector<std::string_view>& segments, std::size_t i) {
  // Servers differ in whether they count empty segments.
  if (std::ranges::count(segments, std::string_view()) > 0) return false;
  if (segments[0] != "api" && segments[0] != "apis") return false;
  const std::size_t resource = segments[0] == "api" ? 2 : 3;
  return i == resource + 1 || (i == resource + 3 && segments[resource] == "namespaces");
}

}  // namespace

Result<void> check_origin(const http::Request& request) {
  const std::string_view host = request.headers.get("Host");
  if (!is_loopback_name(host_name(host))) {
    return Error{Code::forbidden, "the dashboard's Host must be 127.0.0.1 or localhost, not \"" +
                                      std::string(host) + "\""};
  }
  const std::string* origin = request.headers.find("Origin");
  if (origin != nullptr && *origin != "http://" + std::string(host)) {
    return Error{Code::forbidden, "cross-origin requests (" + *origin + ") are refused"};
  }
  const std::string_view site = request.headers.get("Sec-Fetch-Site");
  const bool navigation = request.headers.get("Sec-Fetch-Mode") == "navigate";
  if (!navigation && (site == "cross-site" || site == "same-site")) {
    return Error{Code::forbidden, "cross-origin requests are refused"};
  }
  return {};
}

Result<void> check_api_path(std::string_view path) {
  static constexpr std::string_view kRoots[] = {"/api",     "/apis",   "/openapi", "/skiff/v1",
                                                "/version", "/readyz", "/livez",   "/metrics"};
  const bool known = std::ranges::any_of(kRoots, [&](std::string_view root) {
    return path == root || (path.starts_with(root) && path[root.size()] == '/');
  });
  if (!known) return Error{Code::not_found, "dashboard path not found"};
  const std::vector<std::string_view> segments = split(path.substr(1), '/');
  for (std::size_t i = 0; i < segments.size(); ++i) {
    const std::string_view segment = segments[i];
    if ((segment == "proxy" && !is_name(segments, i)) || segment == "." || segment == "..") {
      return Error{
          Code::forbidden,
          "the dashboard does not proxy to pods, Services or nodes; use kubectl port-forward"};
    }
  }
  return {};
}

std::string_view token_of(const http::Headers& headers) {
  constexpr std::string_view kBearer = "Bearer ";
  const std::string_view authorization = headers.get("Authorization");
  if (authorization.starts_with(kBearer)) return authorization.substr(kBearer.size());
  const std::string_view protocols = headers.get("Sec-WebSocket-Protocol");
  const std::size_t at = protocols.find(kTokenProtocol);
  if (at == std::string_view::npos) return {};
  const std::string_view rest = protocols.substr(at + kTokenProtocol.size());
  return rest.substr(0, rest.find_first_of(", "));
}

}  // namespace skiff::dashboard
