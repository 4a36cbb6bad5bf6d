// Forwarding rules shared by the API server's proxies, the ingress proxy and the dashboard.
#pragma once

#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::http {

// Returns the request or response headers that a proxy may forward, in their original order. It
// removes hop-by-hop headers, including those named by Connection (RFC 9110 section 7.6.1), proxy
// authentication (section 11.7), and Content-Length and Expect, which each connection handles
// itself. Add the proxy's own headers afterwards, so that the sender cannot remove them through
// Connection.
Headers end_to_end_headers(const Headers& headers);

// Streams the rest of the body of `response` to `exchange`, and aborts `exchange` if reading fails.
// Call on the event loop, after exchange->start(). Both pointers must outlive the call.
Task<Result<void>> send_rest(ResponseStream* response, Exchange* exchange);

}  // namespace skiff::http
