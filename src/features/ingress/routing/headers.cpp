#include "routing/headers.hpp"

#include <algorithm>

#include "routing/router.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/header_names.hpp"
#include "skiff/lib/http/reverse_proxy.hpp"
#include "skiff/lib/http/websocket.hpp"

namespace skiff::ingress {
namespace {

// Backends trust these to come from their proxy. CGI turns Proxy into HTTP_PROXY (CVE-2016-5385).
constexpr std::string_view kProxyHeaders[] = {"forwarded",
                                              "proxy",
                                              "x-forwarded-client-cert",
                                              "x-forwarded-for",
                                              "x-forwarded-host",
                                              "x-forwarded-method",
                                              "x-forwarded-port",
                                              "x-forwarded-prefix",
                                              "x-forwarded-proto",
                                              "x-forwarded-protocol",
                                              "x-forwarded-scheme",
                                              "x-forwarded-server",
                                              "x-forwarded-ssl",
                                              "x-forwarded-tls-client-cert",
                                              "x-forwarded-tls-client-cert-info",
                                              "x-forwarded-uri",
                                              "x-original-forwarded-for",
                                              "x-real-ip",
                                              "x-scheme"};
// Only ClientCertificates sets these, on an Ingress that verifies client certificates.
constexpr std::string_view kClientCertificatePrefix = "ssl-client-";
// The others of these families may come from an earlier proxy, but only in their usual spelling.
constexpr std::string_view kProxyHeaderPrefixes[] = {"x-auth-request-", "x-forwarded-",
                                                     "x-original-"};

bool is_untrusted(std::string_view name, const Route& route) {
  const auto is = [&](std::string_view other) { return http::same_header_name(name, other); };
  const auto starts = [&](std::string_view p) { return http::header_name_starts_with(name, p); };
  return std::ranges::any_of(kProxyHeaders, is) || starts(kClientCertificatePrefix) ||
         (http::is_ambiguous_header_name(name) &&
          (route.drops_ambiguous_headers || std::ranges::any_of(kProxyHeaderPrefixes, starts)));
}

// In one pass, because a client may send a thousand fields that match.
template <class Predicate>
void erase_fields(http::Headers& headers, Predicate has_name) {
  if (std::ranges::none_of(headers, has_name, &http::Headers::Field::name)) return;
  http::Headers kept;
  for (const auto& [name, value] : headers) {
    if (!has_name(name)) kept.add(name, value);
  }
  headers = std::move(kept);
}

constexpr std::string_view kLoopHeader = "CDN-Loop", kLoopName = "skiff";

std::size_t hops_of(const http::Request& request) {
  std::size_t hops = 0;
  for (const std::string_view list : request.headers.all(kLoopHeader)) {
    hops += static_cast<std::size_t>(std::ranges::count(split_nonempty(list, ", "), kLoopName));
  }
  return hops;
}

// A replacement is written as in a URL, so its escapes are kept. Without a leading slash, it would
// become part of a redirect's host.
std::string replacement_path(const PathChange& change) {
  std::string kept(kKeptInPaths);
  if (http::percent_decode(change.text)) kept += '%';
  return (change.text.starts_with('/') ? "" : "/") + http::percent_encode(change.text, kept);
}

// Replaces the whole of a matched_path(), or the prefix that the route matched.
std::string apply_path_change(std::string_view path, const Route& route, const PathChange& change) {
  std::string out = replacement_path(change);
  if (!change.prefix) return out;
  // By segments, because the client may have encoded any character of the prefix.
  for (std::size_t left = split_nonempty(route.path, "/").size(); left > 0; --left) {
    path.remove_prefix(std::min(path.find('/', 1), path.size()));
  }
  while (out.ends_with('/')) out.pop_back();
  out += path;
  return out.empty() ? "/" : out;
}

std::string_view query_of(std::string_view target) {
  const std::size_t start = target.find('?');
  return start == std::string_view::npos ? std::string_view{} : target.substr(start);
}

// The path that was matched. The client's percent-encoding is kept where that cannot change which
// route the path belongs to, because backends distinguish "a%2Fb" from "a/b" and verify signatures.
std::string matched_path(const http::Request& request, const Route& route) {
  const std::string matched = normalize_path(request.path);
  std::string raw = normalize_path(request.target.substr(0, request.target.find('?')));
  if (raw == matched && !raw.contains('%') && !raw.contains('#')) return raw;
  const auto decoded = http::percent_decode(raw);
  const auto head = http::percent_decode(raw.substr(0, lower(raw).find("%2f")));
  if (decoded && head && normalize_path(*decoded) == matched &&
      raw.find('#') == std::string::npos) {
    const std::string segments = *decoded + "/";
    const bool encoded_dots =
        segments.find("/./") != std::string::npos || segments.find("/../") != std::string::npos;
    const std::size_t prefix = route.pattern ? 0 : route.path.find_last_not_of('/') + 1;
    const bool encoded_slash_in_prefix = *head != *decoded && head->size() <= prefix;
    if (!encoded_dots && !encoded_slash_in_prefix) return raw;
  }
  return http::percent_encode(matched, kKeptInPaths);
}

}  // namespace

bool over_tls(const http::Request& request) { return !request.connection->tls_version.empty(); }

std::optional<std::uint16_t> port_in(std::string_view authority) {
  const std::size_t colon = authority.rfind(':');
  if (colon == std::string_view::npos) return std::nullopt;
  return parse_integer<std::uint16_t>(authority.substr(colon + 1));
}

std::uint16_t client_port(const http::Request& request) {
  return port_in(request.headers.get("Host")).value_or(over_tls(request) ? 443 : 80);
}

std::optional<std::uint64_t> content_length(const http::Headers& headers) {
  return parse_integer<std::uint64_t>(headers.get("Content-Length"));
}

void apply_changes(const HeaderChanges& changes, http::Headers& headers) {
  erase_fields(headers, [&](std::string_view name) {
    const auto is = [&](std::string_view other) { return http::same_header_name(name, other); };
    return std::ranges::any_of(changes.remove, is) ||
           std::ranges::any_of(changes.set, is, &Fields::value_type::first);
  });
  for (const auto& [name, value] : changes.set) headers.set(name, value);
  for (const auto& [name, value] : changes.add) headers.add(name, value);
}

// The count is taken from the request as it arrived, whatever the route has removed since.
void count_hop(const http::Request& request, http::Headers& outgoing) {
  outgoing.erase(kLoopHeader);
  for (const std::string_view list : request.headers.all(kLoopHeader)) {
    outgoing.add(std::string(kLoopHeader), std::string(list));
  }
  outgoing.add(std::string(kLoopHeader), std::string(kLoopName));
}

bool is_looping(const http::Request& request) {
  constexpr std::size_t kMaxHops = 3;
  return hops_of(request) > kMaxHops;
}

bool forwards_upgrade(const http::Request& request) {
  if (!http::is_upgrade_request(request)) return false;
  const std::string protocols = lower(request.headers.get("Upgrade"));
  return std::ranges::none_of(split_nonempty(protocols, ", \t\""), [](std::string_view name) {
    return name.starts_with("h2") || name.starts_with("http") || name.starts_with("tls");
  });
}

http::Headers request_headers(const http::Request& request, const Route& route,
                              const WeightedBackend& backend) {
  http::Headers out = http::end_to_end_headers(request.headers);
  erase_fields(out, [&](std::string_view name) { return is_untrusted(name, route); });
  const http::ConnectionInfo& from = *request.connection;
  const std::string host(request.headers.get("Host"));
  out.add("X-Forwarded-For", from.peer_address);
  out.add("X-Forwarded-Host", host);
  out.add("X-Forwarded-Port", fmt::to_string(client_port(request)));
  out.add("X-Forwarded-Proto", over_tls(request) ? "https" : "http");
  out.add("X-Real-IP", from.peer_address);
  if (!route.new_host.empty()) out.set("Host", route.new_host);
  if (forwards_upgrade(request)) {
    out.add("Upgrade", std::string(request.headers.get("Upgrade")));
  }
  apply_changes(route.request, out);
  apply_changes(backend.request, out);
  return out;
}

http::Headers response_headers(const http::Headers& response, const Route& route,
                               const WeightedBackend& backend) {
  http::Headers out = http::end_to_end_headers(response);
  out.erase("Date");  // the server writes its own
  apply_changes(route.response, out);
  apply_changes(backend.response, out);
  return out;
}

std::string matched_target(const http::Request& request, const Route& route) {
  return matched_path(request, route) + std::string(query_of(request.target));
}

std::string backend_target(const http::Request& request, const Route& route) {
  if (!route.rewrite) return matched_target(request, route);
  return apply_path_change(matched_path(request, route), route, *route.rewrite) +
         std::string(query_of(request.target));
}

std::string redirect_url(const http::Request& request, const Route& route) {
  const Redirect& to = *route.redirect;
  const std::string scheme =
      !to.scheme.empty() ? to.scheme : std::string(over_tls(request) ? "https" : "http");
  std::uint16_t port = to.port;
  // A new scheme implies its default port; otherwise keep the current port.
  if (port == 0 && to.scheme.empty())
    port = port_in(request.headers.get("Host")).value_or(route.listener_port);
  std::string url = scheme + "://";
  url += to.host.empty() ? host_name(request.headers.get("Host")) : to.host;
  const std::uint16_t default_port = scheme == "https" ? 443 : 80;
  if (port != 0 && port != default_port) url += fmt::format(":{}", port);
  const std::string path = matched_path(request, route);
  url += to.path ? apply_path_change(path, route, *to.path) : path;
  url += query_of(request.target);
  return url;
}

}  // namespace skiff::ingress
