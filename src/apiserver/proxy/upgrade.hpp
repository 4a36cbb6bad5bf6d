// Relays upgraded connections (WebSocket, SPDY) between a client and a backend.
#pragma once

#include "request/context.hpp"

namespace skiff::apiserver {

// Returns the headers that negotiate the protocol.
http::Headers upgrade_headers(const http::Headers& given);

// Passes the backend's 101 `response` on, frees `context` and relays until the connections end.
Task<Result<void>> relay_upgrade(Clock* clock, std::unique_ptr<Context>* context,
                                 std::unique_ptr<http::ResponseStream> response,
                                 http::Exchange* exchange);

}  // namespace skiff::apiserver
