// Header forwarding rules of the ingress proxy (RFC 9110 section 7.6). Pure functions.
#pragma once

#include "route.hpp"
#include "skiff/http/message.hpp"

namespace skiff::ingress {

// Returns the headers for the backend: removes hop-by-hop and spoofable ones, and adds
// X-Forwarded-For, -Host, -Port, -Proto and X-Real-IP.
http::Headers request_headers(const http::Request& request, const Route& route,
                              const WeightedBackend& share);

// Returns the response headers to send to the client.
http::Headers response_headers(const http::Headers& response, const Route& route,
                               const WeightedBackend& share);

// Path and query for the backend.
std::string target_for(const http::Request& request, const Route& route);

// Returns the target URL of a redirect.
std::string redirect_url(const http::Request& request, const Route& route);

}  // namespace skiff::ingress
