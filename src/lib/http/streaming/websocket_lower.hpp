// Adapts an Exchange and its upgraded connection to the next layer of Boost.Beast's WebSocket.
#pragma once

#include <boost/asio/async_result.hpp>
#include <boost/asio/buffer.hpp>
#include <boost/asio/post.hpp>
#include <boost/beast/core/buffers_range.hpp>
#include <boost/beast/core/error.hpp>
#include <boost/beast/websocket/rfc6455.hpp>
#include <boost/beast/websocket/teardown.hpp>

#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/websocket.hpp"

namespace skiff::http {

class WebSocketLower {
 public:
  using executor_type = Executor;
  using ErrorCode = boost::beast::error_code;

  WebSocketLower(Executor executor, Exchange* exchange)
      : executor_(std::move(executor)), exchange_(exchange) {}

  executor_type get_executor() const noexcept { return executor_; }

  // Sets the headers of Beast's 101 response, which the Exchange sends in place of Beast's first
  // write. If they are not set, Beast is rejecting the handshake and nothing is sent.
  void set_response(Headers headers) { response_ = std::move(headers); }
  // Null before the response is sent.
  ByteStream* bytes() const noexcept { return bytes_; }

  // Client side only (no Exchange). The HTTP client sends the handshake in Beast's place, so that
  // TLS and authentication apply, and its response is replayed for Beast to validate.
  struct ClientSide {
    WebSocket::Upgrade upgrade;
    Headers request;
    std::unique_ptr<ByteStream> connection;
    Result<void> sent;  // the first failure of the handshake or of a write
  };
  std::unique_ptr<ClientSide> client;
  Buffer payload;  // a part of the message that is being written, to be sent without a copy

  template <class MutableBuffers, class Handler>
  auto async_read_some(const MutableBuffers& buffers, Handler&& handler) {
    asio::mutable_buffer into;
    for (auto it = asio::buffer_sequence_begin(buffers); it != asio::buffer_sequence_end(buffers);
         ++it) {
      into = *it;
      if (into.size() > 0) break;
    }
    return start(read({static_cast<char*>(into.data()), into.size()}), handler);
  }

  template <class ConstBuffers, class Handler>
  auto async_write_some(const ConstBuffers& buffers, Handler&& handler) {
    // Owned, because a connection thread may go on sending after this write was cancelled.
    Buffers out;
    for (const asio::const_buffer piece : boost::beast::buffers_range_ref(buffers)) {
      const auto* data = static_cast<const char*>(piece.data());
      const bool shared = data == payload.bytes().data() && piece.size() == payload.size();
      if (piece.size() > 0)
        out.push_back(shared ? payload : Buffer(std::string(data, piece.size())));
    }
    return start(write(std::move(out)), handler);
  }

 private:
  struct Transferred {
    ErrorCode error;
    std::size_t bytes = 0;
  };

  Task<Transferred> read(std::span<char> into);
  Task<Transferred> write(Buffers bytes);
  Task<Result<void>> send_handshake();

  // Not a template: co_spawn takes long to compile, and Beast has many types of handlers.
  static void spawn(const Executor& executor, Task<Transferred> task, asio::cancellation_slot slot,
                    std::function<void(Transferred)> done);

  // Runs `task` as an operation of Asio's, which can be cancelled like one.
  template <class Handler>
  auto start(Task<Transferred> task, Handler& handler) {
    auto initiate = [](auto done, Executor executor, Task<Transferred> work) {
      const auto slot = asio::get_associated_cancellation_slot(done);
      const auto shared = std::make_shared<decltype(done)>(std::move(done));
      spawn(executor, std::move(work), slot,
            [shared](Transferred result) { std::move (*shared)(result.error, result.bytes); });
    };
    return asio::async_initiate<Handler, void(ErrorCode, std::size_t)>(std::move(initiate), handler,
                                                                       executor_, std::move(task));
  }

  Executor executor_;
  Exchange* exchange_;
  Headers response_;
  std::string input_;
  std::size_t consumed_ = 0;  // of input_, by Beast
  ByteStream* bytes_ = nullptr;
};

// Beast calls these after the close handshake and on failure.
inline void teardown(boost::beast::role_type /*role*/, WebSocketLower& lower,
                     boost::beast::error_code& error) {
  if (lower.bytes()) lower.bytes()->finish();
  error = {};
}

template <class Handler>
void async_teardown(boost::beast::role_type /*role*/, WebSocketLower& lower, Handler&& handler) {
  if (lower.bytes()) lower.bytes()->finish();
  auto done = [handler = std::forward<Handler>(handler)]() mutable {
    std::move(handler)(boost::beast::error_code());
  };
  asio::post(lower.get_executor(), std::move(done));
}

inline void beast_close_socket(WebSocketLower& lower) {
  if (lower.bytes()) lower.bytes()->close();
}

}  // namespace skiff::http
