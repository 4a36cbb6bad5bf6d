// The WebSocket transport of a watch, which the fabric8 Java client and browsers use. Each event is
// one message: text for JSON, and binary for protobuf. Use only on the event loop.
#pragma once

#include "handlers/encoding.hpp"
#include "request/context.hpp"
#include "skiff/lib/http/websocket.hpp"

namespace skiff::apiserver {

class WatchSocket {
 public:
  // Completes the handshake. Fails with bad_request, without responding, if it is invalid.
  // `exchange` outlives the result.
  static Task<Result<std::unique_ptr<WatchSocket>>> accept(Env env, Context* c,
                                                           http::Exchange* exchange,
                                                           Encoding encoding);
  WatchSocket(Clock& clock, std::unique_ptr<http::WebSocket> socket, Encoding encoding)
      : clock_(clock), socket_(std::move(socket)), encoding_(encoding) {}

  // Sends one event, given as it would appear in a response body. Fails, and closes the connection,
  // if the client does not read it in time.
  Task<Result<void>> write(http::Buffers event);
  // Answers pings and discards messages until the connection is closed.
  Task<void> wait_for_close();
  // Performs the closing handshake.
  Task<void> close() { return socket_->close(); }

 private:
  Clock& clock_;
  std::unique_ptr<http::WebSocket> socket_;
  Encoding encoding_;
};

}  // namespace skiff::apiserver
