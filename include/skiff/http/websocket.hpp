// WebSocket (RFC 6455), server and client: messages over an upgraded request.
#pragma once

#include <functional>
#include <memory>
#include <span>
#include <string>

#include "skiff/base/env.hpp"
#include "skiff/http/server.hpp"

namespace skiff::http {

class ResponseStream;

// The client asks to go on with something else than HTTP.
bool asks_for_upgrade(const Request& request) noexcept;
bool asks_for_websocket(const Request& request) noexcept;

// One reader and one writer at a time. Pings are answered and a client's goodbye is returned while
// somebody reads.
class WebSocket {
 public:
  // Answers the request with 101, `protocol` being the one chosen of those the client offers in
  // Sec-WebSocket-Protocol ("": none). On failure (bad_request: no proper handshake) the exchange
  // is unanswered, or the client gone. `exchange` outlives this.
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
  // What has come of the current message; may be nothing. Code::canceled when the client has said
  // goodbye or is gone.
  Task<Result<Piece>> read_some(std::span<char> into);
  // One message.
  Task<Result<void>> write(Buffers message, bool text = false);
  // Says goodbye, and waits a moment for the client's.
  Task<void> close();
  // Closes the connection without a closing handshake; pending reads and writes fail.
  void abort() noexcept;

 private:
  struct Impl;
  explicit WebSocket(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

// The messages' bytes one after the other, for protocols that only use WebSocket as their carrier.
// What is written becomes a binary message.
std::unique_ptr<ByteStream> bytes_of(std::unique_ptr<WebSocket> socket);

}  // namespace skiff::http
