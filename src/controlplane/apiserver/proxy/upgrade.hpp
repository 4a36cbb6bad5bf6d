// Relays upgraded connections (WebSocket, SPDY) between a client and a backend.
#pragma once

#include "request/context.hpp"

namespace skiff::apiserver {

// Returns the headers that negotiate the protocol.
http::Headers upgrade_headers(const http::Headers& given);

// Fails unless a backend's `status` accepts an upgrade or is an error. A client would follow a
// redirect with its credentials (CVE-2020-8559).
Result<void> check_upgrade_status(int status);

// Passes the backend's 101 `response` on, frees `context` and relays until the connections end.
Task<Result<void>> relay_upgrade(Clock* clock, std::unique_ptr<Context>* context,
                                 std::unique_ptr<http::ResponseStream> response,
                                 http::Exchange* exchange);

}  // namespace skiff::apiserver
