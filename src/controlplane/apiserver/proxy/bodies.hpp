// Streams proxied bodies to and from pods, nodes and aggregated API servers, with backpressure.
#pragma once

#include <functional>

#include "proxy/links.hpp"
#include "skiff/lib/http/bodies.hpp"
#include "skiff/lib/http/reverse_proxy.hpp"

namespace skiff::apiserver {

// Responds with `head` and the body of `response`. Rewrites links in HTML unless `location.prefix`
// is empty. All pointers must outlive the call.
Task<Result<void>> send_response(http::ResponseStream* response, http::Response head,
                                 ProxyLocation location, http::Exchange* exchange);

// Builds the client's response header from the backend's.
using MakeResponseHeader = std::function<http::Response(const http::ResponseStream& response)>;

// Streams the request body from `exchange` to the backend and the response back, possibly
// concurrently. All pointers must outlive the call.
Task<Result<void>> forward_upload(Executor executor, http::Client* client,
                                  http::ClientRequest request, MakeResponseHeader make_header,
                                  ProxyLocation location, http::Exchange* exchange);

}  // namespace skiff::apiserver
