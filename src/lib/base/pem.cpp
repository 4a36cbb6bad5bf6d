#include "skiff/lib/base/pem.hpp"

#include <optional>

#include "skiff/lib/base/text.hpp"

namespace skiff {
namespace {

// Removes a line, and returns it without the line break and trailing blanks.
std::string_view take_pem_line(std::string_view& text) {
  const bool terminated = text.find('\n') != text.npos;
  std::string_view line = next_token(text, '\n');
  if (terminated && line.ends_with('\r')) line.remove_suffix(1);
  return line.substr(0, line.find_last_not_of(" \t") + 1);
}

}  // namespace

std::vector<PemBlock> decode_pem(std::string_view text) {
  constexpr std::string_view kBegin = "-----BEGIN ", kEnd = "-----END ", kDashes = "-----";
  std::vector<PemBlock> out;
  std::optional<PemBlock> open;  // its bytes are still in base64
  bool in_content = false;
  while (!text.empty()) {
    const std::string_view line = take_pem_line(text);
    if (line.starts_with(kBegin)) {
      open.reset();
      in_content = false;
      const std::string_view label = line.substr(kBegin.size());
      if (label.ends_with(kDashes))
        open = PemBlock{std::string(label.substr(0, label.size() - kDashes.size()))};
    } else if (open && line.starts_with(kEnd)) {
      std::erase_if(open->bytes, [](char c) { return c == ' ' || c == '\t'; });
      auto bytes = base64_decode(open->bytes);
      if (bytes && line.substr(kEnd.size()) == open->label + std::string(kDashes) &&
          (in_content || !open->has_headers))
        out.push_back({std::move(open->label), open->has_headers, std::move(*bytes)});
      open.reset();
    } else if (open && !in_content && line.find(':') != line.npos) {
      open->has_headers = true;
    } else if (open) {
      in_content = true;
      open->bytes += line;
    }
  }
  return out;
}

}  // namespace skiff
