#include "handlers/watch_socket.hpp"

#include <array>

#include "skiff/lib/http/channels.hpp"

namespace skiff::apiserver {

Task<Result<std::unique_ptr<WatchSocket>>> WatchSocket::accept(Env env, Context* c,
                                                               http::Exchange* exchange,
                                                               Encoding encoding) {
  // A watch has no subprotocol of its own. A client that sends its token as one must offer another
  // for the server to confirm.
  const auto offers = http::offers_of(c->request.headers, "Sec-WebSocket-Protocol");
  if (offers.size() > 1) {
    co_return bad_request("a watch accepts only one WebSocket subprotocol besides the token");
  }
  const std::string protocol = offers.empty() ? "" : offers.front();
  SKIFF_CO_TRY(auto socket, co_await http::WebSocket::accept(env, c->request, exchange, protocol));
  http::Response switched;
  switched.status = 101;
  finish_response(*c, switched);  // logs the request
  co_return std::make_unique<WatchSocket>(*env.clock, std::move(socket), encoding);
}

Task<Result<void>> WatchSocket::write(http::Buffers event) {
  constexpr std::size_t kLengthPrefixBytes = 4;
  const bool text = encoding_ != Encoding::protobuf;
  if (!text) event = {http::Buffer(http::join(event).substr(kLengthPrefixBytes))};
  // The HTTP server does not limit the time of a write to an upgraded connection.
  const Result<void> written =
      co_await with_timeout(clock_, http::Limits().write_stall, "sending a watch event",
                            socket_->write(std::move(event), text));
  if (!written) socket_->abort();
  co_return written;
}

Task<void> WatchSocket::wait_for_close() {
  std::array<char, 128> ignored{};
  for (bool open = true; open;) {
    const auto piece = co_await socket_->read_some(ignored);
    open = piece.has_value();
  }
}

}  // namespace skiff::apiserver
