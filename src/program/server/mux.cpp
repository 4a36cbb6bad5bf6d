#include "skiff/program/server/mux.hpp"

#include <algorithm>

#include "skiff/api/value.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"

namespace skiff::server {
namespace {

Task<void> reject(http::Exchange* exchange, Result<void> cause) {
  std::string message = "the server is starting, or waits for the other servers";
  if (!cause) message += ": " + cause.error().message;
  const auto retry = std::make_shared<ErrorDetails>(ErrorDetails{.retry_after_seconds = 1});
  exchange->respond(apiserver::status_response({Code::unavailable, std::move(message), retry}));
  co_return;
}

}  // namespace

void Mux::mount(std::string prefix, http::Handler* handler) {
  std::erase_if(mounts_, [&](const Mount& m) { return m.prefix == prefix; });
  mounts_.push_back({std::move(prefix), handler});
  std::ranges::stable_sort(mounts_, std::greater(), [](const Mount& m) { return m.prefix.size(); });
}

// Not a coroutine, because its frame would stay allocated for the whole duration of a watch.
Task<void> Mux::handle(http::Request request, http::Exchange& exchange) {
  http::Handler* handler = handler_of(request);
  if (handler == nullptr) return reject(&exchange, check_ ? check_() : Result<void>());
  return handler->handle(std::move(request), exchange);
}

// The API server, which has the shortest prefix, verifies tokens for every path.
http::Authentication Mux::authenticate(const http::Request& header) {
  http::Handler* root = mounts_.empty() ? nullptr : mounts_.back().handler;
  return root == nullptr ? http::Authentication::unknown : root->authenticate(header);
}

std::string Mux::tenant(const http::Request& header) {
  http::Handler* root = mounts_.empty() ? nullptr : mounts_.back().handler;
  return root == nullptr ? "" : root->tenant(header);
}

bool Mux::reads_body(const http::Request& header) {
  return apiserver::streams_request_body(header);
}

http::Handler* Mux::handler_of(const http::Request& request) const {
  const auto found = std::ranges::find_if(
      mounts_, [&](const Mount& m) { return request.path.starts_with(m.prefix); });
  return found == mounts_.end() ? nullptr : found->handler;
}

}  // namespace skiff::server
