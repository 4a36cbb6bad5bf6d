// An HTTP/2 connection over a stream socket. nghttp2 implements the protocol; this does the I/O.
#pragma once

#include <nghttp2/nghttp2.h>

#include <boost/asio/generic/stream_protocol.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <string>
#include <string_view>

#include "skiff/lib/base/env.hpp"

namespace skiff::grpc {

// Stream callbacks. The string views are valid only during the call.
class StreamEvents {
 public:
  virtual ~StreamEvents() = default;
  virtual void on_header(std::int32_t stream, std::string_view name, std::string_view value) = 0;
  // Returning false (too much data) ends the stream.
  virtual bool on_data(std::int32_t stream, std::string_view bytes) = 0;
  virtual void on_end(std::int32_t stream) = 0;  // the peer has finished sending
  virtual void on_close(std::int32_t stream, std::uint32_t error) = 0;
};

struct Header {
  std::string_view name;
  std::string_view value;
};

class Transport {
 public:
  using Socket = asio::generic::stream_protocol::socket;
  enum class Side : std::uint8_t { client, server };
  Transport(Socket socket, Side side, StreamEvents& events);
  Transport(const Transport&) = delete;
  Transport& operator=(const Transport&) = delete;
  ~Transport();

  // Queues a request and returns its stream. `body`, from frame_message(), must outlive the stream.
  Result<std::int32_t> request(const std::vector<Header>& headers, const std::string* body);
  // Queues a response. If `body` is null, only `headers` are sent, and they hold the status.
  Result<void> respond(std::int32_t stream, const std::vector<Header>& headers,
                       const std::string* body, const std::vector<Header>& trailers);

  // Sends pending output.
  Task<Result<void>> flush();
  // Waits for input and dispatches its events. Returns false once the peer has closed the
  // connection.
  Task<Result<bool>> receive();

 private:
  Socket socket_;
  StreamEvents& events_;
  nghttp2_session* session_ = nullptr;
  std::map<std::int32_t, std::vector<std::pair<std::string, std::string>>> trailers_;
  friend struct Callbacks;
};

// Returns a Length-Prefixed-Message, uncompressed.
std::string frame_message(std::string_view message);
// Removes one complete message from `input`; empty if it is incomplete. Fails with bad_request if
// it is compressed or longer than `limit` bytes.
Result<std::optional<std::string>> take_message(std::string& input, std::size_t limit);

}  // namespace skiff::grpc
