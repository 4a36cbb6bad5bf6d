// Streams proxied bodies to and from pods, nodes and aggregated API servers, with backpressure.
#pragma once

#include <functional>

#include "proxy/links.hpp"
#include "skiff/http/bodies.hpp"

namespace skiff::apiserver {

// Responds with `head` and the body of `answer`. Rewrites links in HTML unless `place.prefix` is
// empty. All pointers must outlive the call.
Task<Result<void>> send_answer(http::ResponseStream* answer, http::Response head, ProxyPlace place,
                               http::Exchange* exchange);

// Streams the rest of `answer`. Call after exchange->start().
Task<Result<void>> send_rest(http::ResponseStream* answer, http::Exchange* exchange);

// Builds the client's response header from the backend's.
using HeadOf = std::function<http::Response(const http::ResponseStream& answer)>;

// Streams the request body from `exchange` to the backend and the response back, possibly
// concurrently. All pointers must outlive the call.
Task<Result<void>> pass_upload(Executor executor, http::Client* client, http::ClientRequest request,
                               HeadOf head_of, ProxyPlace place, http::Exchange* exchange);

}  // namespace skiff::apiserver
