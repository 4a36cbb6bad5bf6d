// The gRPC client.
#include <charconv>

#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/status.hpp"
#include "socket_path.hpp"
#include "transport.hpp"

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

// "no%20such volume" -> "no such volume"
std::string decode_percent(std::string_view text) {
  std::string out;
  for (std::size_t i = 0; i < text.size(); ++i) {
    unsigned byte = 0;
    const char* digits = text.data() + i + 1;
    if (text[i] == '%' && i + 2 < text.size() &&
        std::from_chars(digits, digits + 2, byte, 16).ptr == digits + 2) {
      out += static_cast<char>(byte);
      i += 2;
    } else {
      out += text[i];
    }
  }
  return out;
}

std::string timeout_text(Duration timeout) {
  return std::to_string(std::chrono::duration_cast<std::chrono::milliseconds>(timeout).count()) +
         "m";
}

class ClientCall final : public Stream, private StreamEvents {
 public:
  ClientCall(Transport::Socket socket, std::string request)
      : request_(frame_message(request)),
        transport_(std::move(socket), Transport::Side::client, *this) {}

  Result<void> begin(const std::string& method, Duration timeout, const CallHeaders& call_headers) {
    const std::string limit = timeout_text(timeout);
    std::vector<Header> headers = {{":method", "POST"},
                                   {":scheme", "http"},
                                   {":path", method},
                                   {":authority", call_headers.authority},
                                   {"te", "trailers"},
                                   {"content-type", "application/grpc"},
                                   {"user-agent", call_headers.user_agent}};
    if (timeout > Duration::zero()) headers.push_back({"grpc-timeout", limit});
    const auto stream = transport_.request(headers, &request_);
    return stream ? Result<void>() : stream.error();
  }

  void set_max_response(std::size_t bytes) { max_response_ = bytes; }

  Task<Result<std::optional<std::string>>> next() override {
    for (;;) {
      SKIFF_CO_TRY(auto message, take_message(input_, max_response_));
      if (message) co_return message;
      if (ended_) co_return final_status();
      SKIFF_CO_CHECK(co_await transport_.flush());
      SKIFF_CO_TRY(const bool more, co_await transport_.receive());
      if (!more && !ended_) {
        ended_ = true;
        if (status_ < 0) failure_reason_ = "the connection was closed";
      }
    }
  }

 private:
  Result<std::optional<std::string>> final_status() const {
    if (status_ == 0) return std::optional<std::string>();
    if (status_ > 0) return error_of(status_, message_);
    if (http_status_ == "200" || http_status_.empty())
      return error_of(kUnavailable, failure_reason_);
    return error_of(kUnknown, "unexpected HTTP status code received from server: " + http_status_);
  }

  void on_header(std::int32_t /*stream*/, std::string_view name, std::string_view value) override {
    if (name == ":status") http_status_ = value;
    if (name == "grpc-message") message_ = decode_percent(value);
    if (name == "grpc-status") {
      status_ = kUnknown;
      std::from_chars(value.data(), value.data() + value.size(), status_);
    }
  }
  bool on_data(std::int32_t /*stream*/, std::string_view bytes) override {
    input_ += bytes;
    return input_.size() <= max_response_ + 64;
  }
  void on_end(std::int32_t /*stream*/) override { ended_ = true; }
  void on_close(std::int32_t /*stream*/, std::uint32_t error) override {
    ended_ = true;
    if (error != 0)
      failure_reason_ = "the stream was reset: " + std::string(nghttp2_http2_strerror(error));
  }

  std::string request_;
  std::string input_;
  std::size_t max_response_ = kMaxMessage;
  std::string http_status_;
  int status_ = -1;
  std::string message_;
  std::string failure_reason_ = "no gRPC status received";
  bool ended_ = false;
  Transport transport_;
};

Task<Result<void>> connect_unix(asio::local::stream_protocol::socket* socket, std::string path) {
  SKIFF_CO_TRY(const SocketAddress address, socket_address(path));
  boost::system::error_code ec;
  co_await socket->async_connect(address.endpoint, asio::redirect_error(asio::use_awaitable, ec));
  if (ec) co_return error_of(kUnavailable, "connect to " + path + ": " + ec.message());
  co_return Result<void>();
}

Task<Result<std::unique_ptr<ClientCall>>> begin(Env env, std::string path, std::string method,
                                                std::string request, Duration timeout) {
  asio::local::stream_protocol::socket socket(env.executor);
  SKIFF_CO_CHECK(co_await connect_unix(&socket, std::move(path)));
  auto call = std::make_unique<ClientCall>(std::move(socket), std::move(request));
  const CallHeaders headers;
  SKIFF_CO_CHECK(call->begin(method, timeout, headers));
  co_return call;
}

Task<Result<std::string>> unary_response(ClientCall* call) {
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
  SKIFF_CO_TRY(const auto call, co_await begin(env, std::move(socket), std::move(method),
                                               std::move(request), timeout));
  call->set_max_response(max_response);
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
  asio::local::stream_protocol::socket connection(env.executor);
  const Result<void> connected = co_await connect_unix(&connection, std::move(socket));
  co_return connected.has_value();
}

Task<Result<std::string>> call_over_tcp(asio::ip::tcp::socket socket, CallHeaders headers,
                                        std::string method, std::string request) {
  // Each frame is a separate write, which Nagle's algorithm would delay.
  boost::system::error_code ignored;
  socket.set_option(asio::ip::tcp::no_delay(true), ignored);
  ClientCall call(std::move(socket), std::move(request));
  SKIFF_CO_CHECK(call.begin(method, Duration::zero(), headers));
  co_return co_await unary_response(&call);
}

Task<Result<std::unique_ptr<Stream>>> open_stream(Env env, std::string socket, std::string method,
                                                  std::string request) {
  SKIFF_CO_TRY(auto call, co_await begin(env, std::move(socket), std::move(method),
                                         std::move(request), Duration::zero()));
  co_return std::unique_ptr<Stream>(std::move(call));
}

}  // namespace skiff::grpc
