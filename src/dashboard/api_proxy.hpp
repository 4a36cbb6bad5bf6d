// Proxies the dashboard's requests to the API server.
#pragma once

#include "skiff/client/http_client.hpp"
#include "skiff/http/server.hpp"

namespace skiff::dashboard {

// The request has been checked to be the page's own, but for its path. Three kinds:
//   - plain requests, answered as the cluster answers them;
//   - WebSockets of exec and attach, joined with the cluster's;
//   - a WebSocket to /page/stream?path=P&accept=A: what GET P says, message by message, for watches
//     and logs that are followed. Browsers keep at most six plain requests open to one server.
//     The first message is {"status": N}.
// An Error: the exchange may be unanswered still.
Task<Result<void>> pass(Env env, client::HttpClient* cluster, http::Request request,
                        http::Exchange* exchange);

}  // namespace skiff::dashboard
