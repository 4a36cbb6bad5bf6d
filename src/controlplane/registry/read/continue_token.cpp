#include "read/continue_token.hpp"

#include "skiff/lib/base/text.hpp"

namespace skiff::registry {
namespace {

constexpr std::string_view kVersion = "s2";
constexpr std::string_view kDigits = "0123456789abcdef";

std::optional<std::string> decode_hex(std::string_view text) {
  if (text.size() % 2 != 0) return std::nullopt;
  std::string out;
  for (std::size_t i = 0; i < text.size(); i += 2) {
    const auto high = kDigits.find(text[i]);
    const auto low = kDigits.find(text[i + 1]);
    if (high == std::string_view::npos || low == std::string_view::npos) return std::nullopt;
    out += static_cast<char>(high << 4U | low);
  }
  return out;
}

}  // namespace

std::string ContinueToken::encode() const {
  return fmt::format("{}.{}.{}.{}.{}", kVersion, revision, remaining, started_at, to_hex(after));
}

Result<ContinueToken> ContinueToken::decode(std::string_view text) {
  const Error bad{Code::bad_request,
                  "continue key is not valid: it was not returned by an earlier list"};
  if (std::ranges::count(text, '.') != 4) return bad;
  const std::vector<std::string_view> parts = split(text, '.');
  const auto revision = parse_integer(parts[1]);
  const auto remaining = parse_integer(parts[2]);
  const auto started_at = parse_integer(parts[3]);
  auto after = decode_hex(parts[4]);
  if (parts[0] != kVersion || !revision || !remaining || !started_at || !after || *revision < -1 ||
      *revision == 0) {
    return bad;
  }
  return ContinueToken{*revision, std::move(*after), *remaining, *started_at};
}

}  // namespace skiff::registry
