// JSON character classes, shared by the reader and the writer.
#pragma once

#include <bit>
#include <cstdint>
#include <cstring>
#include <string>

#ifdef __SSE2__
#include <emmintrin.h>
#endif

#include "skiff/api/utf8.hpp"

namespace skiff::api {

// How many of the eight bytes at `p` come before the first that is not plain in a string: a quote,
// a backslash, a control character or (to be checked as UTF-8) one above 127.
inline int plain_bytes_in_word(const char* p) noexcept {
  constexpr std::uint64_t kOnes = 0x0101010101010101ULL;
  constexpr std::uint64_t kHigh = 0x8080808080808080ULL;
  static_assert(std::endian::native == std::endian::little);
  std::uint64_t w = 0;
  std::memcpy(&w, p, 8);
  const std::uint64_t quote = w ^ (kOnes * '"');
  const std::uint64_t backslash = w ^ (kOnes * '\\');
  // Exact up to the first match, which is all that is needed.
  const std::uint64_t hit = (((w - kOnes * 0x20) & ~w) | w | ((quote - kOnes) & ~quote) |
                             ((backslash - kOnes) & ~backslash)) &
                            kHigh;
  return std::countr_zero(hit) / 8;  // 64 / 8 where nothing matches
}

// The first byte at or after `p` that is not plain.
inline const char* skip_plain(const char* p, const char* end) noexcept {
  const bool has_word = end - p >= 8;
  for (; end - p >= 8; p += 8) {
    if (const int plain = plain_bytes_in_word(p); plain != 8) return p + plain;
  }
  if (has_word) return end - 8 + plain_bytes_in_word(end - 8);  // overlaps plain bytes
  while (p != end) {
    const auto c = static_cast<unsigned char>(*p);
    if (c < 0x20 || c >= 0x80 || c == '"' || c == '\\') break;
    ++p;
  }
  return p;
}

// The same, for text padded with 16 zero bytes.
inline const char* skip_plain(const char* p) noexcept {
#ifdef __SSE2__
  using Bytes = signed char __attribute__((vector_size(16)));
  for (Bytes b;; p += sizeof b) {
    std::memcpy(&b, p, sizeof b);
    const unsigned hits = _mm_movemask_epi8(__m128i((b < ' ') | (b == '"') | (b == '\\')));
    if (hits != 0) return p + std::countr_zero(hits);
  }
#else
  while (plain_bytes_in_word(p) == 8) p += 8;
  return p + plain_bytes_in_word(p);
#endif
}

// Bytes of the well-formed UTF-8 sequence at `p` (RFC 3629), or 0.
inline std::size_t utf8_length(const char* p, const char* end) noexcept {
  const auto at = [p](int i) { return static_cast<unsigned char>(p[i]); };
  const auto tail = [&at](int i) { return (at(i) & 0xC0U) == 0x80; };
  const auto remaining = end - p;
  if (remaining <= 0) return 0;
  const unsigned c = at(0);
  if (c < 0x80) return 1;
  if (c >= 0xC2 && c < 0xE0) return remaining >= 2 && tail(1) ? 2 : 0;
  if (c >= 0xE0 && c < 0xF0) {
    if (remaining < 3 || !tail(1) || !tail(2)) return 0;
    if ((c == 0xE0 && at(1) < 0xA0) || (c == 0xED && at(1) >= 0xA0)) return 0;
    return 3;
  }
  if (c >= 0xF0 && c < 0xF5) {
    if (remaining < 4 || !tail(1) || !tail(2) || !tail(3)) return 0;
    if ((c == 0xF0 && at(1) < 0x90) || (c == 0xF4 && at(1) >= 0x90)) return 0;
    return 4;
  }
  return 0;
}

// A byte in single quotes as Go's errors show it: 'x', '\n', '\x00', '\''.
std::string quote_byte(char byte);

// A double as Go's encoding/json writes it: the shortest text that reads back the same, exponents
// only below 1e-6 and from 1e21. NaN and infinities have no JSON: `null`. At most 32 characters.
char* write_double(char* out, double v) noexcept;

}  // namespace skiff::api
