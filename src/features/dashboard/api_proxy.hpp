// Proxies the dashboard's requests to the API server.
#pragma once

#include "skiff/api/client/http_client.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::dashboard {

// Proxies a request whose origin and token, but not path, have been checked:
//   - plain requests are forwarded;
//   - exec and attach WebSockets are relayed;
//   - a WebSocket to /page/stream?path=P&accept=A streams GET P as messages, starting with
//     {"status": N}. Watches and followed logs use it, because browsers allow only six open
//     requests per server.
// After an Error, the exchange may still need a response.
Task<Result<void>> proxy_api_request(Env env, client::HttpClient* cluster, http::Request request,
                                     http::Exchange* exchange);

}  // namespace skiff::dashboard
