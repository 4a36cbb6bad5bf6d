// WebSocket (RFC 6455), server and client: messages over an upgraded request.
#pragma once

#include <functional>
#include <memory>
#include <span>
#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::http {

class ResponseStream;

// Returns true if the client requests a protocol upgrade.
bool is_upgrade_request(const Request& request) noexcept;
bool is_websocket_request(const Request& request) noexcept;

// How long a client may take to read the end of its output and to close. If the server closes
// first, the client's next ping resets the connection, which discards what is still on its way.
inline constexpr Duration kClientCloseTimeout = 1min;

// One reader and one writer at a time. Ping and close frames are answered only during a read.
class WebSocket {
 public:
  // Completes the handshake with 101. `protocol` is the subprotocol chosen from
  // Sec-WebSocket-Protocol ("": none). On failure (bad_request for an invalid handshake), either no
  // response was sent or the client has disconnected. `exchange` must outlive the WebSocket.
  static Task<Result<std::unique_ptr<WebSocket>>> accept(Env env, Request request,
                                                         Exchange* exchange, std::string protocol);
  // Sends a GET request with the given handshake headers. Returns a 101 response or an error.
  using Upgrade = std::function<Task<Result<std::unique_ptr<ResponseStream>>>(Headers)>;
  // Opens the client side, offering `protocol`. Calls `upgrade` once and returns its error, or
  // bad_request if the response is not a valid handshake. On a client, read_some() returns
  // bad_request for an invalid frame.
  static Task<Result<std::unique_ptr<WebSocket>>> connect(Env env, Upgrade upgrade,
                                                          std::string protocol);
  ~WebSocket();

  struct Piece {
    std::size_t size = 0;
    bool last = false;  // the message ends here
  };
  // Reads the next part of the current message, which may be empty. Fails with Code::canceled after
  // a close frame or disconnect.
  Task<Result<Piece>> read_some(std::span<char> into);
  // Writes one message.
  Task<Result<void>> write(Buffers message, bool text = false);
  // Sends a close frame and waits for the peer's.
  Task<void> close(Duration timeout = 2s);
  // Closes the connection without a closing handshake; pending reads and writes fail.
  void abort() noexcept;

 private:
  struct Impl;
  explicit WebSocket(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

// Adapts a WebSocket to a byte stream, for tunneled protocols. Reads ignore message boundaries, and
// each write becomes a binary message.
std::unique_ptr<ByteStream> bytes_of(std::unique_ptr<WebSocket> socket);

}  // namespace skiff::http
