// Builds HTTP/2 frames from a compact form, in which most mutations keep the framing valid.
#pragma once

#include <string>
#include <string_view>

// Each frame is "type, flags, stream, length" in a byte each, followed by its payload.
inline std::string frames_of(std::string_view text) {
  std::string out;
  while (text.size() >= 4) {
    const auto at = [&](std::size_t i) { return static_cast<unsigned char>(text[i]); };
    const std::string_view payload = text.substr(4, at(3));
    out += {'\0', '\0', static_cast<char>(payload.size()), text[0], text[1]};
    out += {'\0', '\0', '\0', static_cast<char>(at(2) % 16)};
    out += payload;
    text.remove_prefix(4 + payload.size());
  }
  return out;
}
