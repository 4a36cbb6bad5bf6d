// The gRPC server.
#include <sys/stat.h>
#include <unistd.h>

#include <sys/socket.h>
#include "framing.hpp"
#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/socket_path.hpp"
#include "skiff/lib/http/bodies.hpp"

namespace skiff::grpc {
namespace {

// Returns the closest gRPC status code.
const char* status_of(Code code) {
  switch (code) {
    case Code::bad_request:
    case Code::invalid:
      return "3";
    case Code::not_found:
      return "5";
    case Code::already_exists:
      return "6";
    case Code::forbidden:
      return "7";
    case Code::too_large:
      return "8";
    case Code::conflict:
      return "9";
    case Code::not_acceptable:
      return "12";
    case Code::unavailable:
      return "14";
    default:
      return "13";
  }
}

http::Response error_response(const Error& error) {
  http::Response response = http::Response::make(200, kContentType, {});
  response.headers.add("grpc-status", status_of(error.code));
  response.headers.add("grpc-message", http::percent_encode(error.message));
  return response;
}

}  // namespace

struct Server::Impl final : http::Handler {
  Impl(Env e, std::map<std::string, Method> m) : env(std::move(e)), methods(std::move(m)) {}

  Task<Result<std::string>> perform(http::Request request) {
    const auto method = methods.find(request.path);
    if (method == methods.end())
      co_return Error{Code::not_acceptable, "unknown method " + request.path};
    SKIFF_CO_TRY(auto message, take_message(request.body, kMaxMessage));
    if (!message) co_return bad_request("the request message is missing");
    co_return co_await method->second(std::move(*message));
  }

  Task<void> handle(http::Request request, http::Exchange& exchange) override {
    auto* stream = dynamic_cast<http::Http2Stream*>(&exchange);
    if (stream == nullptr)
      co_return exchange.respond(http::Response::text(505, "gRPC needs HTTP/2\n"));
    const Result<std::string> result = co_await perform(std::move(request));
    if (!result) co_return exchange.respond(error_response(result.error()));
    http::Response response = http::Response::make(200, kContentType, {frame_message(*result)});
    if (!co_await exchange.start(std::move(response))) co_return;  // the client has left
    http::Headers trailers;
    trailers.add("grpc-status", "0");
    stream->set_trailers(std::move(trailers));
  }

  Env env;
  std::map<std::string, Method> methods;
  std::string path;
  std::optional<http::Server> server;  // while it listens
};

Server::Server(Env env, std::map<std::string, Method> methods)
    : impl_(std::make_unique<Impl>(env, std::move(methods))) {}
Server::~Server() = default;

Result<void> Server::listen(const std::string& path) {
  SKIFF_ENSURE(!impl_->server, "the gRPC server already listens");
  ::unlink(path.c_str());
  SKIFF_TRY(const SocketAddress address, socket_address(path));
  UniqueFd socket(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  const auto size = static_cast<socklen_t>(address.endpoint.size());
  if (!socket || ::bind(socket.get(), address.endpoint.data(), size) != 0 ||
      ::chmod(path.c_str(), 0600) != 0 || ::listen(socket.get(), SOMAXCONN) != 0) {
    return errno_error(errno, "listen on " + path);
  }
  impl_->path = path;
  http::ServerOptions options{.socket = socket.release(), .h2c = true, .name = "grpc"};
  // Also the response to a call that stop() cancels, which the client may then repeat.
  options.format_rejection = [](const http::Rejection& rejection) {
    return error_response(
        {rejection.status == 413 ? Code::too_large : Code::unavailable, rejection.message});
  };
  options.limits.body_bytes = kLengthPrefixBytes + kMaxMessage;
  // One connection may use a quarter, and a growing body takes up to twice its size.
  options.budget = http::make_memory_budget(16 * kMaxMessage);
  return impl_->server.emplace(impl_->env, *impl_, std::move(options)).listen();
}

Task<void> Server::stop() {
  if (!impl_->server) co_return;
  co_await impl_->server->stop(Duration::zero());
  impl_->server.reset();
  ::unlink(impl_->path.c_str());
}

}  // namespace skiff::grpc
