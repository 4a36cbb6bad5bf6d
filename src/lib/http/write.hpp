// Serializes HTTP/1.1 messages (RFC 9112).
#pragma once

#include <string>
#include <string_view>

#include "skiff/lib/base/task.hpp"
#include "skiff/lib/http/gzip.hpp"

namespace skiff::http {

// How the body is delimited, and whether the connection stays open.
struct Framing {
  bool chunked = false;
  bool length_known = true;
  std::uint64_t length = 0;
  std::string_view connection;  // "", "close", "keep-alive" or "Upgrade"
};

// Status line and fields, with the empty line. `date_line` is whole or empty. Framing fields in
// `headers` are left out; line breaks in values become spaces.
std::string response_head(int status, const Headers& headers, const Framing& framing,
                          std::string_view date_line);
std::string request_head(std::string_view method, std::string_view target, const Headers& headers,
                         const Framing& framing);

// "1f4\r\n"
std::string chunk_head(std::size_t size);
constexpr std::string_view kChunkEnd = "\r\n";
constexpr std::string_view kLastChunk = "0\r\n\r\n";

// "Sun, 06 Nov 1994 08:49:37 GMT" (RFC 9110 section 5.6.7).
std::string http_date(WallTime time);

bool should_compress(const Response& response) noexcept;
// Compresses off the event loop. `response` must outlive the call.
Task<void> compress(BlockingPool* pool, Response* response);

}  // namespace skiff::http
