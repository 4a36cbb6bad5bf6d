// The gRPC client.

#include <fmt/format.h>
#include <boost/asio/generic/stream_protocol.hpp>
#include "framing.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/socket_path.hpp"
#include "skiff/lib/grpc/status.hpp"
#include "skiff/lib/http/h2c_client.hpp"

namespace skiff::grpc {
namespace {

constexpr int kUnknown = 2;
constexpr int kDeadlineExceeded = 4;
constexpr int kInternal = 13;
constexpr int kUnavailable = 14;

struct Status {
  ErrorReason reason;
  Code code;
};

// Indexed by the gRPC status code minus one.
constexpr Status kStatuses[] = {
    {status::kCanceled, Code::canceled},
    {status::kUnknown, Code::internal},
    {status::kInvalidArgument, Code::bad_request},
    {status::kDeadlineExceeded, Code::timeout},
    {status::kNotFound, Code::not_found},
    {status::kAlreadyExists, Code::already_exists},
    {status::kPermissionDenied, Code::forbidden},
    {status::kResourceExhausted, Code::too_many_requests},
    {status::kFailedPrecondition, Code::conflict},
    {status::kAborted, Code::conflict},
    {status::kOutOfRange, Code::invalid},
    {status::kUnimplemented, Code::not_acceptable},
    {status::kInternal, Code::internal},
    {status::kUnavailable, Code::unavailable},
    {status::kDataLoss, Code::internal},
    {status::kUnauthenticated, Code::unauthorized},
};

Error error_of(int status, const std::string& message) {
  const bool known = status >= 1 && status <= static_cast<int>(std::size(kStatuses));
  const Status& s = kStatuses[(known ? status : kUnknown) - 1];
  return make_error(s.code, s.reason,
                    "rpc error: code = " + std::string(s.reason.name()) + " desc = " + message);
}

http::ClientRequest request_header(const std::string& method, const CallHeaders& headers = {}) {
  http::ClientRequest out{.method = http::Method::post, .url = "http://localhost" + method};
  out.headers.add("host", headers.authority);
  out.headers.add("content-type", kContentType);
  out.headers.add("user-agent", headers.user_agent);
  return out;
}

class ClientCall final : public Stream {
 public:
  ClientCall(std::unique_ptr<http::RequestStream> stream, std::size_t max_response)
      : stream_(std::move(stream)), max_response_(max_response) {}

  Task<Result<std::optional<std::string>>> next() override {
    if (const auto responded = co_await stream_->responded(); !responded)
      co_return error_of(kUnavailable, responded.error().message);
    while (stream_->status() == 200) {
      SKIFF_CO_TRY(auto message, take_message(input_, max_response_));
      if (message) co_return message;
      const Result<std::string> part = co_await stream_->read();
      if (!part) co_return error_of(kUnavailable, part.error().message);
      if (part->empty()) break;
      input_ += *part;
    }
    SKIFF_CO_CHECK(final_status());
    co_return std::optional<std::string>();
  }

 private:
  Result<void> final_status() const {
    const http::Headers fields = stream_->header_only() ? stream_->headers() : stream_->trailers();
    if (!fields.has("grpc-status")) {
      if (stream_->status() == 200) return error_of(kUnavailable, "no gRPC status received");
      return error_of(kUnknown, fmt::format("unexpected HTTP status code received from server: {}",
                                            stream_->status()));
    }
    const int code = parse_integer<int>(fields.get("grpc-status")).value_or(kUnknown);
    if (code == 0) return {};
    const std::string message(fields.get("grpc-message"));
    const Result<std::string> decoded = http::percent_decode(message);
    return error_of(code, decoded ? *decoded : message);
  }

  std::unique_ptr<http::RequestStream> stream_;
  std::size_t max_response_;
  std::string input_;
};

Task<Result<std::unique_ptr<Stream>>> begin(asio::generic::stream_protocol::socket socket,
                                            http::ClientRequest header, std::string request,
                                            std::size_t max_response = kMaxMessage) {
  constexpr std::size_t kMinHeaderBytes = 8192;
  const std::size_t max_header =
      std::clamp(max_response, kMinHeaderBytes, http::ClientOptions().max_header_bytes);
  SKIFF_CO_TRY(auto stream,
               http::begin_h2c_request(socket.get_executor(), UniqueFd(socket.release()), header,
                                       max_header));
  // If the server stops reading, next() reports its status or the loss of the connection.
  if (co_await stream->write(frame_message(request))) (void)co_await stream->finish();
  co_return std::unique_ptr<Stream>(std::make_unique<ClientCall>(std::move(stream), max_response));
}

Task<Result<asio::local::stream_protocol::socket>> connect_unix(Env env, std::string path) {
  SKIFF_CO_TRY(const SocketAddress address, socket_address(path));
  asio::local::stream_protocol::socket socket(env.executor);
  boost::system::error_code ec;
  co_await socket.async_connect(address.endpoint, error_into(ec));
  if (ec) co_return error_of(kUnavailable, "connect to " + path + ": " + ec.message());
  co_return socket;
}

Task<Result<std::string>> unary_response(Stream* call) {
  SKIFF_CO_TRY(auto response, co_await call->next());
  if (!response) co_return error_of(kInternal, "no response message received before the status");
  // The status follows the message, in the trailers.
  SKIFF_CO_TRY(const auto more, co_await call->next());
  if (more) co_return error_of(kInternal, "more than one response message received");
  co_return std::move(*response);
}

Task<Result<std::string>> call_once(Env env, std::string socket, std::string method,
                                    std::string request, Duration timeout,
                                    std::size_t max_response) {
  SKIFF_CO_TRY(auto connection, co_await connect_unix(env, std::move(socket)));
  http::ClientRequest header = request_header(method);
  if (timeout > Duration::zero())
    header.headers.add("grpc-timeout", fmt::format("{}m", timeout / 1ms));
  SKIFF_CO_TRY(const auto call, co_await begin(std::move(connection), std::move(header),
                                               std::move(request), max_response));
  co_return co_await unary_response(call.get());
}

}  // namespace

Task<Result<std::string>> call(Env env, std::string socket, std::string method, std::string request,
                               Duration timeout, std::size_t max_response) {
  const std::string what = method;
  auto calling = call_once(env, std::move(socket), std::move(method), std::move(request), timeout,
                           max_response);
  auto response = co_await with_timeout(*env.clock, timeout, what, std::move(calling));
  if (!response && response.error().code == Code::timeout) {
    co_return error_of(kDeadlineExceeded, "context deadline exceeded");
  }
  co_return response;
}

Task<bool> is_listening(Env env, std::string socket) {
  const auto connected = co_await connect_unix(env, std::move(socket));
  co_return connected.has_value();
}

Task<Result<std::string>> call_over_tcp(asio::ip::tcp::socket socket, CallHeaders headers,
                                        std::string method, std::string request,
                                        std::size_t max_response) {
  // A call takes several small writes, which Nagle's algorithm would delay.
  boost::system::error_code ignored;
  socket.set_option(asio::ip::tcp::no_delay(true), ignored);
  SKIFF_CO_TRY(const auto call, co_await begin(std::move(socket), request_header(method, headers),
                                               std::move(request), max_response));
  co_return co_await unary_response(call.get());
}

Task<Result<std::unique_ptr<Stream>>> open_stream(Env env, std::string socket, std::string method,
                                                  std::string request) {
  SKIFF_CO_TRY(auto connection, co_await connect_unix(env, std::move(socket)));
  co_return co_await begin(std::move(connection), request_header(method), std::move(request));
}

}  // namespace skiff::grpc
