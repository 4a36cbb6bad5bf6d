// Converts HTTP/2 fields to requests, and responses to fields (RFC 9113 section 8). nghttp2 has
// already rejected malformed HTTP/2 (field order, upper case, missing pseudo-headers).
#pragma once

#include <nghttp2/nghttp2.h>

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/http/server.hpp"

namespace skiff::http {

// Accumulates a request and enforces the limits. Ignores further input after a rejection.
class IncomingRequest {
 public:
  explicit IncomingRequest(const Limits& limits) : limits_(limits) {}

  void add_field(std::string_view name, std::string_view value);
  void finish_header();
  void add_body(std::string_view bytes);

  bool header_done() const noexcept { return header_done_; }
  // After the header: the client waits for "100 Continue" before it sends the body.
  bool expects_continue() const noexcept;
  const std::optional<Rejection>& rejection() const noexcept { return rejection_; }
  const Request& request() const noexcept { return request_; }
  // The memory of fields that are not in request() yet.
  std::size_t pending_bytes() const noexcept { return cookies_.capacity(); }
  Request take() { return std::move(request_); }

 private:
  void reject(int status, std::string message);
  void add_header(std::string_view name, std::string_view value);

  const Limits& limits_;
  Request request_;
  std::string cookies_;  // until the header is complete
  std::size_t header_bytes_ = 0;
  bool header_done_ = false;
  std::optional<Rejection> rejection_;
};

// Fields in the form nghttp2 takes them; they live as long as this and are not changed any more
// once list() was called.
class OutgoingFields {
 public:
  void add(std::string_view name, std::string_view value);
  const std::vector<nghttp2_nv>& list();

 private:
  struct Sizes {
    std::size_t name;
    std::size_t value;
  };
  std::string text_;  // names and values, one after the other
  std::vector<Sizes> sizes_;
  std::vector<nghttp2_nv> list_;
};

// `length`: of the body, where it is known. `date`: as in the header field.
OutgoingFields response_fields(int status, const Headers& headers,
                               std::optional<std::uint64_t> length, std::string_view date);

}  // namespace skiff::http
