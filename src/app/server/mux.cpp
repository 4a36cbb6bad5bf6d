#include "server/mux.hpp"

#include <algorithm>

#include "skiff/apiserver/bodies.hpp"

namespace skiff::app {
namespace {

http::Response not_yet() {
  http::Buffers body;
  body.push_back(http::Buffer::literal(
      R"({"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure",)"
      R"("message":"the server is starting, or waits for the other servers",)"
      R"("reason":"ServiceUnavailable","details":{"retryAfterSeconds":1},"code":503})"));
  http::Response response = http::Response::make(503, "application/json", std::move(body));
  response.headers.add("Retry-After", "1");
  return response;
}

Task<void> refuse(http::Exchange* exchange) {
  exchange->respond(not_yet());
  co_return;
}

}  // namespace

void Front::mount(std::string prefix, http::Handler* handler) {
  std::erase_if(mounts_, [&](const Mount& m) { return m.prefix == prefix; });
  mounts_.push_back({std::move(prefix), handler});
  std::stable_sort(mounts_.begin(), mounts_.end(), [](const Mount& a, const Mount& b) {
    return a.prefix.size() > b.prefix.size();
  });
}

// No coroutine itself: its frame would stand for as long as a watch lasts.
Task<void> Front::handle(http::Request request, http::Exchange& exchange) {
  http::Handler* handler = handler_of(request);
  if (handler == nullptr) return refuse(&exchange);
  return handler->handle(std::move(request), exchange);
}

// The API server, which has the shortest prefix, verifies tokens for every path.
http::Authentication Front::authenticate(const http::Request& header) {
  http::Handler* root = mounts_.empty() ? nullptr : mounts_.back().handler;
  return root == nullptr ? http::Authentication::unknown : root->authenticate(header);
}

bool Front::reads_body(const http::Request& header) {
  return apiserver::passes_body_on(header) && handler_of(header) != nullptr;
}

http::Handler* Front::handler_of(const http::Request& request) const {
  const auto found = std::find_if(mounts_.begin(), mounts_.end(), [&](const Mount& m) {
    return request.path.starts_with(m.prefix);
  });
  return found == mounts_.end() ? nullptr : found->handler;
}

}  // namespace skiff::app
