// A scriptable HTTP/2 client over TLS: one connection, many requests, and arbitrary frames.
#pragma once

#include <nghttp2/nghttp2.h>

#include <map>

#include "unit/lib/http/fixture.hpp"

namespace skiff::http::test {

class Http2Client {
 public:
  // `manual_flow_control`: reads no more of a body than the first window until consume() is called.
  Http2Client(Env env, std::uint16_t port, bool manual_flow_control = false);
  ~Http2Client();

  struct Reply {
    int status = 0;
    Headers headers;
    std::string body;
    bool ended = false;
    std::uint32_t error = NGHTTP2_NO_ERROR;  // of the stream's end
  };

  Task<bool> connect();  // false unless the server chose HTTP/2
  // Both return the stream, which answers() knows. The request leaves with the next until().
  std::int32_t get(std::string_view path) { return send_request("GET", path, "", {}); }
  std::int32_t send_request(std::string_view method, std::string_view path, std::string body,
                            const Headers& headers);
  // Announces a body and never sends it.
  std::int32_t send_header_only(std::string_view path);
  void reset(std::int32_t stream);
  void consume(std::int32_t stream);  // consumes the body received so far
  Reply& answer(std::int32_t stream) { return answers_[stream]; }
  nghttp2_session* session() noexcept { return session_; }

  // Exchanges frames until `condition` holds; false when it does not within 15 seconds, or the
  // server has closed.
  Task<bool> until(std::function<bool()> condition);
  Task<bool> until_ended(std::int32_t stream) {
    return until([this, stream] { return answer(stream).ended; });
  }
  // Sends bytes that bypass nghttp2.
  Task<void> send_raw(std::string bytes);
  bool ended() const noexcept { return ended_; }             // the server closed
  bool told_to_go() const noexcept { return goaway_ >= 0; }  // by a GOAWAY
  int goaway() const noexcept { return goaway_; }            // its error code
  void close() { stream_.close(); }

 private:
  struct Callbacks;
  std::int32_t submit(std::string_view method, std::string_view path, const Headers& headers,
                      const nghttp2_data_provider* body);
  Task<Result<void>> turn();

  Env env_;
  Scratch scratch_;
  Stream stream_;
  nghttp2_session* session_ = nullptr;
  std::map<std::int32_t, Reply> answers_;
  std::map<std::int32_t, std::string> bodies_;  // that are still to send
  Outgoing unsent_;
  int goaway_ = -1;
  bool ended_ = false;
};

// A frame by hand (RFC 9113 section 4.1).
std::string frame(std::uint8_t type, std::uint8_t flags, std::uint32_t stream,
                  std::string_view payload);

}  // namespace skiff::http::test
