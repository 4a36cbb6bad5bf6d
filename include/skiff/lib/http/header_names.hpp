// Header names as backends read them. CGI (RFC 3875 section 4.1.18), WSGI and PHP turn a name into
// a variable, so that X-Real-IP, X_Real_IP and X.Real.IP are one header to them. A proxy that
// removes or sets a header must therefore compare names with these functions. Pure.
#pragma once

#include <algorithm>
#include <string_view>

namespace skiff::http {

// Lower case for a letter, the same for a digit, and "-" for everything else.
constexpr char normalize_name_character(char c) noexcept {
  if (c >= 'A' && c <= 'Z') return static_cast<char>(c - 'A' + 'a');
  return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') ? c : '-';
}

constexpr bool same_header_name(std::string_view a, std::string_view b) noexcept {
  return std::ranges::equal(a, b, {}, normalize_name_character, normalize_name_character);
}

constexpr bool header_name_starts_with(std::string_view name, std::string_view prefix) noexcept {
  return same_header_name(name.substr(0, prefix.size()), prefix);
}

// Whether `name` has a character other than letters, digits and "-".
constexpr bool is_ambiguous_header_name(std::string_view name) noexcept {
  return std::ranges::any_of(name,
                             [](char c) { return c != '-' && normalize_name_character(c) == '-'; });
}

}  // namespace skiff::http
