// Checks that a request originates from the dashboard itself. Pure functions.
#pragma once

#include <string_view>

#include "skiff/lib/http/message.hpp"

namespace skiff::dashboard {

// Rejects cross-origin requests with `forbidden`. DNS rebinding is detected from Host, and other
// origins from Origin or, if that is absent, Sec-Fetch-Site.
Result<void> check_origin(const http::Request& request);

// Checks that the dashboard may use the decoded API `path`. Content from pods, services and nodes
// must not enter its origin.
Result<void> check_api_path(std::string_view path);

// The token of a request: `Authorization: Bearer T`, or for a WebSocket, where a browser can set no
// such header, `Sec-WebSocket-Protocol: skiff.token.T`. "" for none.
std::string_view token_of(const http::Headers& headers);

}  // namespace skiff::dashboard
