// The HTTP/1.1 parser (RFC 9112). Wraps Beast's parser and adds checks for total header size,
// framing overhead, transfer codings, Host and request targets.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "skiff/lib/http/message.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::http {

enum class ParseStatus : std::uint8_t { need_more, complete, failed };

struct ParseStep {
  std::size_t consumed = 0;  // bytes to drop; pass the rest again with more data
  ParseStatus status = ParseStatus::need_more;
};

// Finds `path` and `query` in the target of a request whose method is known (RFC 9112 section 3.2:
// a path, an absolute URL, "*" for OPTIONS, host:port for CONNECT). An absolute URL is split
// into the Host header and a target that is a path.
std::optional<Rejection> split_target(Request& request);

class RequestParser {
 public:
  // Called after a header that has a body. Returns true to stream the body, without a size limit.
  using ShouldStream = std::function<bool(const Request&)>;

  explicit RequestParser(const Limits& limits, ShouldStream should_stream = nullptr);
  ~RequestParser();

  ParseStep feed(std::string_view input);
  bool header_done() const noexcept;
  bool body_started() const noexcept;
  // After the header: the client waits for "100 Continue" before it sends the body.
  bool expects_continue() const noexcept;
  bool keep_alive() const noexcept;  // as requested by the client
  bool complete() const noexcept;
  bool is_streamed() const noexcept;        // after the header
  const Request& request() const noexcept;  // as far as it has been parsed
  Request take();  // once complete; leaves the parser ready for the next request
  // For a streamed body: takes the request without its body, then the data received since the last
  // call.
  Request take_header();
  std::string take_body();
  const Rejection& rejection() const noexcept;  // once failed

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

class ResponseParser {
 public:
  // `no_body`: the response to HEAD.
  ResponseParser(std::size_t max_header_bytes, bool no_body);
  ~ResponseParser();

  ParseStep feed(std::string_view input);
  // The peer closed: the end of a body without a length, or of a broken message.
  ParseStatus finish();
  bool header_done() const noexcept;
  bool keep_alive() const noexcept;
  int status() const noexcept;
  const Headers& headers() const noexcept;
  std::string& body() noexcept;  // what has been parsed and not been taken away yet
  const std::string& error_message() const noexcept;  // once failed

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace skiff::http
