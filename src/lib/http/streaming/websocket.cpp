// WebSocket (RFC 6455), server and client.
#include "skiff/lib/http/websocket.hpp"
#include "skiff/lib/base/text.hpp"

#include <boost/beast/websocket/stream.hpp>

#include "streaming/websocket_lower.hpp"

namespace skiff::http {

namespace beast = boost::beast;
namespace ws = boost::beast::websocket;

void WebSocketLower::spawn(const Executor& executor, Task<Transferred> task,
                           asio::cancellation_slot slot, std::function<void(Transferred)> done) {
  auto finish = [done = std::move(done)](const std::exception_ptr& error, Transferred result) {
    done(error ? Transferred{asio::error::operation_aborted, 0} : result);
  };
  asio::co_spawn(executor, std::move(task), asio::bind_cancellation_slot(slot, std::move(finish)));
}

Task<WebSocketLower::Transferred> WebSocketLower::read(std::span<char> into) {
  if (bytes_ == nullptr || into.empty()) co_return Transferred{};
  if (input_.empty()) {
    auto more = co_await bytes_->read();
    if (!more) co_return Transferred{asio::error::connection_reset, 0};
    if (more->empty()) co_return Transferred{asio::error::eof, 0};
    input_ = std::move(*more);
  }
  const std::size_t size = input_.copy(into.data(), into.size(), consumed_);
  consumed_ += size;
  if (consumed_ == input_.size()) {
    std::string().swap(input_);  // an idle connection holds no buffer
    consumed_ = 0;
  }
  co_return Transferred{{}, size};
}

Task<Result<void>> WebSocketLower::send_handshake() {
  SKIFF_CO_TRY(const auto response, co_await client->upgrade(std::move(client->request)));
  input_ = "HTTP/1.1 101 Switching Protocols\r\n";
  for (const Headers::Field& f : response->headers()) {
    input_.append(f.name).append(": ").append(f.value).append("\r\n");
  }
  input_ += "\r\n";
  client->connection = response->upgraded();
  bytes_ = client->connection.get();
  co_return Result<void>();
}

Task<WebSocketLower::Transferred> WebSocketLower::write(Buffers bytes) {
  Transferred result;
  result.bytes = total_size(bytes);
  if (client && bytes_ == nullptr) {
    client->sent = co_await send_handshake();
    if (bytes_ != nullptr) co_return result;
  } else if (client) {
    // Beast stops reading after a failed write, which would lose the last output and the exit
    // status of a command that ends without reading its input. WebSocket::write() reports it.
    if (client->sent) client->sent = co_await bytes_->write(std::move(bytes));
    co_return result;
  } else if (bytes_ != nullptr) {
    if (co_await bytes_->write(std::move(bytes))) co_return result;
  } else if (!response_.empty()) {
    auto upgraded = co_await exchange_->upgrade(std::move(response_));
    if (upgraded) {
      bytes_ = *upgraded;
      co_return result;
    }
  }
  result.error = asio::error::connection_reset;
  result.bytes = 0;
  co_return result;
}

namespace {

beast::http::request<beast::http::empty_body> handshake_of(const Request& request) {
  beast::http::request<beast::http::empty_body> out;
  out.method(beast::http::verb::get);
  out.target("/");
  out.version(11);
  for (const Headers::Field& f : request.headers) out.insert(f.name, f.value);
  return out;
}

Error closed_error() { return {Code::canceled, "the WebSocket is closed"}; }

}  // namespace

bool is_upgrade_request(const Request& request) noexcept {
  return request.headers.has_token("Connection", "upgrade") && request.headers.has("Upgrade");
}

bool is_websocket_request(const Request& request) noexcept {
  return is_upgrade_request(request) && iequals(trim(request.headers.get("Upgrade")), "websocket");
}

struct WebSocket::Impl {
  Impl(Env e, Exchange* exchange) : env(e), stream(e.executor, exchange) {
    stream.read_message_max(0);  // messages are read piece by piece
    stream.auto_fragment(false);
  }

  Env env;
  ws::stream<WebSocketLower, false> stream;  // false: without compression
};

WebSocket::WebSocket(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
WebSocket::~WebSocket() = default;

Task<Result<std::unique_ptr<WebSocket>>> WebSocket::accept(Env env, Request request,
                                                           Exchange* exchange,
                                                           std::string protocol) {
  const auto handshake = handshake_of(request);
  auto impl = std::make_unique<Impl>(env, exchange);
  WebSocketLower& lower = impl->stream.next_layer();
  auto compose = [&lower, protocol](ws::response_type& response) {
    if (response.result() != beast::http::status::switching_protocols) return;  // a refusal
    if (!protocol.empty()) response.set(beast::http::field::sec_websocket_protocol, protocol);
    Headers headers;
    for (const auto& field : response) {
      headers.add(std::string(field.name_string()), std::string(field.value()));
    }
    lower.set_response(std::move(headers));
  };
  impl->stream.set_option(ws::stream_base::decorator(std::move(compose)));
  beast::error_code error;
  co_await impl->stream.async_accept(handshake, error_into(error));
  if (error && exchange->responded()) co_return closed_error();
  if (error) co_return Error{Code::bad_request, "invalid WebSocket handshake (RFC 6455)"};
  co_return std::unique_ptr<WebSocket>(new WebSocket(std::move(impl)));
}

Task<Result<std::unique_ptr<WebSocket>>> WebSocket::connect(Env env, Upgrade upgrade,
                                                            std::string protocol) {
  auto impl = std::make_unique<Impl>(env, nullptr);
  auto& client = impl->stream.next_layer().client;
  client = std::make_unique<WebSocketLower::ClientSide>();
  client->upgrade = std::move(upgrade);
  client->request.add("Sec-WebSocket-Protocol", std::move(protocol));
  auto compose = [headers = &client->request](ws::request_type& request) {
    for (const char* name : {"Upgrade", "Sec-WebSocket-Version", "Sec-WebSocket-Key"}) {
      headers->add(name, std::string(request[name]));
    }
  };
  impl->stream.set_option(ws::stream_base::decorator(std::move(compose)));
  impl->stream.write_buffer_bytes(64 << 10);  // a client masks and writes this much at a time
  beast::error_code error;
  co_await impl->stream.async_handshake("unused", "/", error_into(error));
  if (!client->sent) co_return client->sent.error();
  if (error) co_return Error{Code::bad_request, "failed to open a WebSocket: " + error.message()};
  co_return std::unique_ptr<WebSocket>(new WebSocket(std::move(impl)));
}

void WebSocket::abort() noexcept { beast_close_socket(impl_->stream.next_layer()); }

Task<Result<WebSocket::Piece>> WebSocket::read_some(std::span<char> into) {
  beast::error_code error;
  Piece piece;
  piece.size = co_await impl_->stream.async_read_some(asio::buffer(into.data(), into.size()),
                                                      error_into(error));
  if (impl_->stream.next_layer().client && error == ws::condition::protocol_violation) {
    co_return Error{Code::bad_request, "the server sent an invalid WebSocket frame"};
  }
  if (error) co_return closed_error();
  piece.last = impl_->stream.is_message_done();
  co_return piece;
}

Task<Result<void>> WebSocket::write(Buffers message, bool text) {
  std::vector<asio::const_buffer> pieces;
  for (const Buffer& b : message) pieces.emplace_back(b.bytes().data(), b.size());
  impl_->stream.text(text);
  if (!message.empty()) impl_->stream.next_layer().payload = message.back();
  beast::error_code error;
  co_await impl_->stream.async_write(pieces, error_into(error));
  impl_->stream.next_layer().payload = Buffer();
  if (error) co_return closed_error();
  if (const auto& client = impl_->stream.next_layer().client) co_return client->sent;
  co_return Result<void>{};
}

Task<void> WebSocket::close(Duration timeout) {
  auto send_close = [](ws::stream<WebSocketLower, false>* stream) -> Task<void> {
    beast::error_code ignored;
    co_await stream->async_close(ws::close_code::normal, error_into(ignored));
  };
  co_await race(send_close(&impl_->stream), impl_->env.clock->sleep_for(timeout));
}

namespace {

class WebSocketBytes final : public ByteStream {
 public:
  explicit WebSocketBytes(std::unique_ptr<WebSocket> socket) : socket_(std::move(socket)) {}

  Task<Result<std::string>> read() override {
    for (;;) {
      const auto piece = co_await socket_->read_some(buffer_);
      if (!piece) co_return std::string();
      // It never shrinks, because Go sends each header of a bulk transfer as a message of its own.
      if (piece->size == buffer_.size()) buffer_.resize(kMaxSize);
      if (piece->size > 0) co_return buffer_.substr(0, piece->size);
    }
  }

  Task<Result<void>> write(Buffers data) override { return socket_->write(std::move(data)); }
  // WebSocket has no half-closed connections.
  void finish() noexcept override {}
  void close() noexcept override {}

 private:
  static constexpr std::size_t kMaxSize = 32 * 1024;
  std::unique_ptr<WebSocket> socket_;
  std::string buffer_ = std::string(1024, '\0');
};

}  // namespace

std::unique_ptr<ByteStream> bytes_of(std::unique_ptr<WebSocket> socket) {
  return std::make_unique<WebSocketBytes>(std::move(socket));
}

}  // namespace skiff::http
