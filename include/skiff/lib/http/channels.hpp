// Stream multiplexing over one upgraded connection, for exec, attach and port-forward: SPDY/3.1
// streams, or WebSocket messages prefixed with a channel number.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/http/websocket.hpp"

namespace skiff::http {

// Returns the client's offers: the comma-separated elements of all headers called `name`.
std::vector<std::string> offers_of(const Headers& headers, std::string_view name);

class Channels {
 public:
  virtual ~Channels() = default;

  struct Event {
    enum class Type : std::uint8_t { opened, data, ended };
    Type type = Type::data;
    std::uint32_t channel = 0;
    std::string bytes;  // for `data`; never empty
    Headers headers;    // for `opened`: the headers of the new channel
  };
  // Returns the client's next event; not calling it applies backpressure. An Error means that the
  // connection has ended. Only one task may read.
  virtual Task<Result<Event>> next() = 0;

  // Both wait while the client is not reading, and may be called by any number of tasks.
  virtual Task<Result<void>> write(std::uint32_t channel, std::string bytes) = 0;
  // Nothing more will be written to the channel.
  virtual Task<Result<void>> finish(std::uint32_t channel) = 0;
  // Closes the connection gracefully. A task should keep calling next(), because the client may
  // still send data.
  virtual Task<void> close() = 0;
};

inline constexpr std::uint32_t kCloseChannel = 255;

// A WebSocket subprotocol, which defines how messages encode their channel.
struct Subprotocol {
  std::string_view protocol;    // as in Sec-WebSocket-Protocol
  bool base64 = false;          // a digit and base64, in text messages; else a byte and the bytes
  bool supports_close = false;  // the message [kCloseChannel, N] ends channel N (v5)
};
// Returns the first subprotocol offered by the client that is in `known`, or the first of `known`
// if it offers none. Fails with Code::forbidden if none matches.
Result<Subprotocol> choose_subprotocol(const Request& request, std::span<const Subprotocol> known);

std::unique_ptr<Channels> message_channels(Env env, std::unique_ptr<WebSocket> socket,
                                           Subprotocol subprotocol);

// The server's side of SPDY/3.1 (draft-mbelshe-httpbis-spdy-00 with the fields of 3.1), as far as
// Kubernetes' clients use it: streams that the client opens, without flow control of their own.
// `bytes` outlives it. New streams are accepted as they are asked for.
std::unique_ptr<Channels> spdy_channels(Env env, ByteStream* bytes);

}  // namespace skiff::http
