// Streams proxied bodies to and from pods, nodes and aggregated API servers, with backpressure.
#pragma once

#include <functional>

#include "proxy/links.hpp"
#include "skiff/http/bodies.hpp"

namespace skiff::apiserver {

// Answers with `head` and what follows of `answer`. Links of HTML pages are changed, unless
// `place.prefix` is empty. All pointers outlive this.
Task<Result<void>> send_answer(http::ResponseStream* answer, http::Response head, ProxyPlace place,
                               http::Exchange* exchange);

// What is left of `answer`, after exchange->start().
Task<Result<void>> send_rest(http::ResponseStream* answer, http::Exchange* exchange);

// The head that clients see of an answer.
using HeadOf = std::function<http::Response(const http::ResponseStream& answer)>;

// Sends `request` with the body that `exchange` is still receiving, and the answer back, which may
// begin before that has ended. All pointers outlive this.
Task<Result<void>> pass_upload(Executor executor, http::Client* client, http::ClientRequest request,
                               HeadOf head_of, ProxyPlace place, http::Exchange* exchange);

}  // namespace skiff::apiserver
