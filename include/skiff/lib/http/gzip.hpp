// The gzip content coding (RFC 1952). All functions are thread-safe.
#pragma once

#include "skiff/lib/http/message.hpp"

namespace skiff::http {

// Whether Accept-Encoding allows gzip (RFC 9110 section 12.5.3).
bool accepts_gzip(const Headers& headers) noexcept;
// Needs up to three times the size of `body` in memory.
std::string gzip(const Buffers& body);
// Only for a result of gzip() whose input was below 4 GiB, not for untrusted data.
std::string gunzip(std::string_view compressed);

}  // namespace skiff::http
