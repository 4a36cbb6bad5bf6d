#include "policy/variables.hpp"

#include "routing/headers.hpp"
#include "routing/router.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

std::string_view arguments_of(const http::Request& request) {
  std::string_view target = request.target;
  next_token(target, '?');
  return target;
}

std::string request_variable(std::string_view name, const http::Request& request,
                             const Route& route) {
  if (name == "scheme") return over_tls(request) ? "https" : "http";
  if (name == "request_uri") return matched_target(request, route);
  if (name == "escaped_request_uri") return http::percent_encode(matched_target(request, route));
  if (name == "uri") return http::percent_encode(normalize_path(request.path), kKeptInPaths);
  if (name == "args") return std::string(arguments_of(request));
  if (name == "is_args") return arguments_of(request).empty() ? "" : "?";
  if (name == "request_method") return http::percent_encode(request.method_name);
  if (name == "remote_addr") return request.connection->peer_address;
  if (name == "server_port") return fmt::to_string(client_port(request));
  // The router ignores what follows the host name, so only a valid port is passed on.
  const std::string_view authority = request.headers.get("Host");
  const std::string host = http::percent_encode(host_name(authority), "[]:");
  const auto port = name == "host" ? std::nullopt : port_in(authority);
  return port ? fmt::format("{}:{}", host, *port) : host;
}

// Also as lenient backends read it: see lenient_path().
bool has_parent_segment(std::string_view encoded_path) {
  const auto path = http::percent_decode(encoded_path);
  if (!path) return true;
  for (const std::string_view segment : split_nonempty(*path, "/\\")) {
    if (segment.substr(0, segment.find_first_of(std::string_view(";\0", 2))) == "..") return true;
  }
  return false;
}

}  // namespace

std::string expand_for(std::string_view text, const http::Request& request, const Route& route,
                       std::span<const std::string> groups) {
  std::string_view kept = kKeptInPaths;
  const auto value_of = [&](std::string_view name) {
    const auto group = parse_integer<std::size_t>(name);
    if (!group) return request_variable(name, request, route);
    return *group < groups.size() ? http::percent_encode(groups[*group], kept) : "";
  };
  const std::size_t query = std::min(text.find('?'), text.size());
  const std::string start = nginx::expand(text.substr(0, query), value_of);
  kept = "/";
  return start + nginx::expand(text.substr(query), value_of);
}

std::optional<std::string> rewritten_target(const http::Request& request, const Route& route,
                                            std::span<const std::string> groups) {
  const std::string& text = route.rewrite_template;
  std::string target = expand_for(text, request, route, groups);
  if (!target.starts_with('/') && !is_absolute_url(text)) target.insert(0, "/");
  if (has_parent_segment(target.substr(0, target.find('?')))) return std::nullopt;
  // As in nginx, the request's query is appended unless the template ends with "?".
  if (text.ends_with('?')) {
    target.pop_back();
  } else if (const std::string_view arguments = arguments_of(request); !arguments.empty()) {
    target.append(target.find('?') == target.npos ? "?" : "&").append(arguments);
  }
  return target;
}

bool is_absolute_url(std::string_view text) {
  return text.starts_with("http://") || text.starts_with("https://") || text.starts_with("$scheme");
}

}  // namespace skiff::ingress
