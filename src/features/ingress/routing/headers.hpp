// Header forwarding rules of the ingress proxy (RFC 9110 section 7.6). Pure functions.
#pragma once

#include "config/route.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::ingress {

// Besides unreserved characters, those that need no percent-encoding in a path.
inline constexpr std::string_view kKeptInPaths = "/:@!$&'()*+,;=";

bool over_tls(const http::Request& request);
std::optional<std::uint16_t> port_in(std::string_view authority);
// The port in the client's URL. Behind a forwarded port or a Service, the proxy has another.
std::uint16_t client_port(const http::Request& request);
std::optional<std::uint64_t> content_length(const http::Headers& headers);  // Content-Length

// Removes, then sets, then adds. Removing or setting a header also removes its other spellings
// (header_names.hpp).
void apply_changes(const HeaderChanges& changes, http::Headers& headers);

// An external backend or authentication service may be this proxy again. count_hop() records in
// CDN-Loop (RFC 8586) that `request` has passed it once more.
void count_hop(const http::Request& request, http::Headers& outgoing);
bool is_looping(const http::Request& request);

// Whether the request asks for an upgrade that the backend may see. After one to another version of
// HTTP, or to TLS, the client could send requests that no route has checked.
bool forwards_upgrade(const http::Request& request);

// Returns the headers for the backend: removes hop-by-hop and spoofable ones, and adds
// X-Forwarded-For, -Host, -Port, -Proto and X-Real-IP.
http::Headers request_headers(const http::Request& request, const Route& route,
                              const WeightedBackend& backend);

// Returns the response headers to send to the client.
http::Headers response_headers(const http::Headers& response, const Route& route,
                               const WeightedBackend& backend);

// The path as it was matched, and the query.
std::string matched_target(const http::Request& request, const Route& route);
// The same after the route's PathChange, for the backend.
std::string backend_target(const http::Request& request, const Route& route);

// Returns the target URL of a redirect.
std::string redirect_url(const http::Request& request, const Route& route);

}  // namespace skiff::ingress
