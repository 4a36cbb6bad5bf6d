// Checks that a request originates from the dashboard itself. Pure functions.
#pragma once

#include <string_view>

#include "skiff/http/message.hpp"

namespace skiff::dashboard {

// Rejects cross-origin requests with `forbidden`. DNS rebinding is detected from Host, and other
// origins from Origin or, if that is absent, Sec-Fetch-Site.
Result<void> check_origin(const http::Request& request);

// Whether `path` (decoded) is one of the cluster's API that the page may use: no web pages of pods,
// services and nodes come into the page's origin.
Result<void> check_api_path(std::string_view path);

// The token of a request: `Authorization: Bearer T`, or for a WebSocket, where a browser can set no
// such header, `Sec-WebSocket-Protocol: skiff.token.T`. "" for none.
std::string_view token_of(const http::Headers& headers);

// Takes as long for a wrong text as for the right one.
bool same_secret(std::string_view one, std::string_view other) noexcept;

}  // namespace skiff::dashboard
