// String utilities. Case handling is ASCII-only and independent of the locale.
#pragma once

#include <charconv>
#include <concepts>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/lifetime.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff {

std::string lower(std::string_view text);
std::string upper(std::string_view text);
bool iequals(std::string_view a, std::string_view b) noexcept;  // case-insensitive equality
inline bool is_digit(char c) noexcept { return c >= '0' && c <= '9'; }
// The number of code points in UTF-8 text.
std::size_t character_count(std::string_view text) noexcept;
// Escapes text for an XML or HTML element, or an attribute in double quotes.
std::string xml_escape(std::string_view text);
bool contains(const std::vector<std::string>& list, std::string_view text) noexcept;

// Strips the characters in `blank` from both ends.
std::string_view trim(std::string_view text SKIFF_LIFETIMEBOUND,
                      std::string_view blank = " \t\r\n") noexcept;
// Removes and returns the prefix of `rest` up to the first `separator`, or all of `rest`.
std::string_view next_token(std::string_view& rest, char separator) noexcept;
// Splits at every `separator` and keeps empty parts, so there is at least one. The parts point into
// `text`.
std::vector<std::string_view> split(std::string_view text SKIFF_LIFETIMEBOUND, char separator);
// Splits at each of the characters in `separators` and drops empty parts. `Part` is
// std::string_view, which points into `text`, or std::string.
template <class Part = std::string_view>
std::vector<Part> split_nonempty(std::string_view text, std::string_view separators);
std::string join(std::span<const std::string> parts, std::string_view separator);

// Parses all of `text` as a decimal integer. Returns nullopt if it is empty, is out of range for
// `T`, or contains anything but digits and, for a signed `T`, a leading '-'.
template <std::integral T = std::int64_t>
std::optional<T> parse_integer(std::string_view text) noexcept {
  T value = 0;
  const char* end = text.data() + text.size();
  const auto [stop, error] = std::from_chars(text.data(), end, value);
  if (error != std::errc() || stop != end) return std::nullopt;
  return value;
}

int hex_digit(char c) noexcept;              // 0 to 15, or -1
std::string to_hex(std::string_view bytes);  // lower-case digits

// RFC 4648 section 4, with padding. Like Go, decoding skips line breaks and reports `illegal base64
// data at input byte 3` (bad_request).
std::string base64_encode(std::string_view bytes);
Result<std::string> base64_decode(std::string_view text);
// RFC 4648 section 5: URL-safe alphabet, no padding, canonical encodings only.
std::string base64url_encode(std::string_view bytes);
Result<std::string> base64url_decode(std::string_view text);

}  // namespace skiff
