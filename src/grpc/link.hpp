// An HTTP/2 connection over a Unix socket. nghttp2 implements the protocol; this does the I/O.
#pragma once

#include <nghttp2/nghttp2.h>

#include <boost/asio/local/stream_protocol.hpp>
#include <string>
#include <string_view>

#include "skiff/base/env.hpp"

namespace skiff::grpc {

// What is told of the streams. Pointers stay good for as long as the Link lives.
class StreamEvents {
 public:
  virtual ~StreamEvents() = default;
  virtual void on_header(std::int32_t stream, std::string_view name, std::string_view value) = 0;
  // False: too much; the stream is ended.
  virtual bool on_data(std::int32_t stream, std::string_view bytes) = 0;
  virtual void on_end(std::int32_t stream) = 0;  // the other side has said all
  virtual void on_close(std::int32_t stream, std::uint32_t error) = 0;
};

struct Header {
  std::string_view name;
  std::string_view value;
};

class Link {
 public:
  using Socket = asio::local::stream_protocol::socket;
  enum class Side : std::uint8_t { client, server };
  Link(Socket socket, Side side, StreamEvents& events);
  Link(const Link&) = delete;
  Link& operator=(const Link&) = delete;
  ~Link();

  // A message as gRPC frames it, with the headers before it. `body` must outlive the stream.
  Result<std::int32_t> request(const std::vector<Header>& headers, const std::string* body);
  // `body` null: no message, only the status that `headers` have.
  Result<void> respond(std::int32_t stream, const std::vector<Header>& headers,
                       const std::string* body, const std::vector<Header>& trailers);

  // Sends what there is to be said.
  Task<Result<void>> flush();
  // Waits for bytes and tells what they mean; false once the other side has ended the connection.
  Task<Result<bool>> receive();

 private:
  Socket socket_;
  StreamEvents& events_;
  nghttp2_session* session_ = nullptr;
  std::map<std::int32_t, std::vector<std::pair<std::string, std::string>>> trailers_;
  friend struct Callbacks;
};

// "compressed: no, size, message".
std::string frame_message(std::string_view message);
// Takes one whole message off `input`; empty when more is to come. bad_request: compressed, or
// longer than kMaxMessage.
Result<std::optional<std::string>> take_message(std::string& input);

}  // namespace skiff::grpc
