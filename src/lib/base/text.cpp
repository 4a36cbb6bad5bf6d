// String utilities, hex and base64.
#include "skiff/lib/base/text.hpp"

#include <algorithm>
#include <array>
#include <cstring>

#include "skiff/lib/base/architecture.hpp"

namespace skiff {
namespace {

constexpr std::string_view kStandard =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
constexpr std::string_view kUrl =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
constexpr std::string_view kHex = "0123456789abcdef";

// Maps each byte to its index in `alphabet`, or -1.
constexpr std::array<std::int8_t, 256> values_of(std::string_view alphabet) {
  std::array<std::int8_t, 256> values{};
  values.fill(-1);
  for (std::size_t i = 0; i < alphabet.size(); ++i) {
    values[static_cast<unsigned char>(alphabet[i])] = static_cast<std::int8_t>(i);
  }
  return values;
}

constexpr char lowered(char c) noexcept {
  return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
}

// Without padding.
std::string encode(std::string_view bytes, std::string_view alphabet) {
  std::string out((bytes.size() + 2) / 3 * 4, '\0');
  char* to = out.data();
  for (std::size_t i = 0; i < bytes.size(); i += 3) {
    const auto at = [&](std::size_t n) -> std::uint32_t {
      return i + n < bytes.size() ? static_cast<unsigned char>(bytes[i + n]) : 0;
    };
    const std::uint32_t bits = at(0) << 16U | at(1) << 8U | at(2);
    for (const unsigned shift : {18U, 12U, 6U, 0U}) *to++ = alphabet[bits >> shift & 63U];
  }
  out.resize(bytes.size() + (bytes.size() + 2) / 3);
  return out;
}

// Decodes standard base64 in blocks of 32 digits, except for the last two, and returns their
// length. Returns 0 if they have any other character. `to` must have room for the whole text.
#ifdef __x86_64__
[[gnu::target("avx2")]]
#endif
std::size_t
decode_blocks(std::string_view text, char* to) {
  using Digits = std::uint8_t __attribute__((vector_size(32)));
  using Pairs = std::uint16_t __attribute__((vector_size(32)));
  using Groups = std::uint32_t __attribute__((vector_size(32)));
  std::size_t done = 0;
  Digits all{};
  for (Digits c; text.size() - done > 2 * sizeof c; done += sizeof c, to += sizeof c / 4 * 3) {
    std::memcpy(&c, text.data() + done, sizeof c);
    const Digits upper = c - 'A', lower = c - 'a', number = c - '0';
    // Each range counts from 1, so a character that is in none becomes 255.
    const Digits letters = ((upper < 26) & (upper + 1)) | ((lower < 26) & (lower + 27));
    const Digits others = ((number < 10) & (number + 53)) | ((c == '+') & 63) | ((c == '/') & 64);
    const Digits digits = (letters | others) - 1;
    all |= digits;
    const Pairs pairs = (Pairs(digits) & 63) << 6 | Pairs(digits) >> 8;
    const auto groups = Digits(Groups(pairs) << 12 | Groups(pairs) >> 16);
    const Digits bytes =
        __builtin_shufflevector(groups, groups, 2, 1, 0, 6, 5, 4, 10, 9, 8, 14, 13, 12, 18, 17, 16,
                                22, 21, 20, 26, 25, 24, 30, 29, 28, -1, -1, -1, -1, -1, -1, -1, -1);
    std::memcpy(to, &bytes, sizeof bytes);
  }
  for (std::size_t i = 0; i < sizeof all; ++i) {
    if (all[i] > 63) return 0;
  }
  return done;
}

// Whether the CPU has the vector instructions for decode_blocks().
bool can_decode_blocks() {
#ifdef __x86_64__
  return __builtin_cpu_supports("avx2");
#else
  return kArchitecture == "arm64";
#endif
}

// Assembles bytes from base64 digits of six bits each.
class Decoder {
 public:
  // Decodes the leading groups of four digits, and returns their length. Call it before add().
  std::size_t add_groups(std::string_view text, const std::array<std::int8_t, 256>& values) {
    out_.resize(text.size() / 4 * 3 + 2);
    const bool in_blocks = values['+'] >= 0 && can_decode_blocks();
    const std::size_t done = in_blocks ? decode_blocks(text, out_.data()) : 0;
    char* to = out_.data() + done / 4 * 3;
    const auto* at = reinterpret_cast<const unsigned char*>(text.data()) + done;
    for (const auto* end = at + (text.size() - done) / 4 * 4; at != end; at += 4) {
      const int bits =
          values[at[0]] << 18 | values[at[1]] << 12 | values[at[2]] << 6 | values[at[3]];
      if (bits < 0) break;
      for (const int shift : {16, 8, 0}) *to++ = static_cast<char>(bits >> shift);
    }
    out_.resize(static_cast<std::size_t>(to - out_.data()));
    return out_.size() / 3 * 4;
  }
  void add(std::int8_t digit) {
    bits_ = bits_ << 6U | static_cast<std::uint32_t>(digit);
    pending_bits_ += 6;
    if (pending_bits_ < 8) return;
    pending_bits_ -= 8;
    out_ += static_cast<char>(bits_ >> pending_bits_ & 255U);
  }
  bool trailing_bits_are_zero() const noexcept {
    return (bits_ & ((1U << pending_bits_) - 1U)) == 0;
  }
  std::string take() { return std::move(out_); }

 private:
  std::string out_;
  std::uint32_t bits_ = 0;
  unsigned pending_bits_ = 0;
};

Error illegal_base64_error(std::size_t at) {
  return Error{Code::bad_request, fmt::format("illegal base64 data at input byte {}", at)};
}

std::size_t skip_line_breaks(std::string_view text, std::size_t at) {
  while (at < text.size() && (text[at] == '\n' || text[at] == '\r')) ++at;
  return at;
}

}  // namespace

std::string lower(std::string_view text) {
  std::string out(text);
  std::transform(out.begin(), out.end(), out.begin(), lowered);
  return out;
}

std::string upper(std::string_view text) {
  std::string out(text);
  for (char& c : out) c = c >= 'a' && c <= 'z' ? static_cast<char>(c - 'a' + 'A') : c;
  return out;
}

bool contains(const std::vector<std::string>& list, std::string_view text) noexcept {
  return std::find(list.begin(), list.end(), text) != list.end();
}

bool iequals(std::string_view a, std::string_view b) noexcept {
  return std::equal(a.begin(), a.end(), b.begin(), b.end(),
                    [](char x, char y) { return lowered(x) == lowered(y); });
}

std::string_view trim(std::string_view text, std::string_view blank) noexcept {
  const std::size_t begin = text.find_first_not_of(blank);
  if (begin == std::string_view::npos) return {};
  return text.substr(begin, text.find_last_not_of(blank) + 1 - begin);
}

std::string_view next_token(std::string_view& rest, char separator) noexcept {
  const std::size_t at = rest.find(separator);
  const std::string_view part = rest.substr(0, at);
  rest = at == std::string_view::npos ? std::string_view() : rest.substr(at + 1);
  return part;
}

std::vector<std::string_view> split(std::string_view text, char separator) {
  std::vector<std::string_view> parts;
  for (;;) {
    const std::size_t end = text.find(separator);
    parts.push_back(text.substr(0, end));
    if (end == std::string_view::npos) return parts;
    text.remove_prefix(end + 1);
  }
}

template <class Part>
std::vector<Part> split_nonempty(std::string_view text, std::string_view separators) {
  std::vector<Part> parts;
  parts.reserve(8);  // one allocation for the path of an API request
  while (!text.empty()) {
    const std::size_t end =
        separators.size() == 1 ? text.find(separators[0]) : text.find_first_of(separators);
    if (end != 0) parts.emplace_back(text.substr(0, end));
    if (end == std::string_view::npos) break;
    text.remove_prefix(end + 1);
  }
  return parts;
}
template std::vector<std::string_view> split_nonempty(std::string_view, std::string_view);
template std::vector<std::string> split_nonempty(std::string_view, std::string_view);

std::string join(std::span<const std::string> parts, std::string_view separator) {
  std::string out;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    if (i > 0) out += separator;
    out += parts[i];
  }
  return out;
}

std::string to_hex(std::string_view bytes) {
  std::string out;
  out.reserve(bytes.size() * 2);
  for (const char c : bytes) {
    const auto byte = static_cast<unsigned char>(c);
    out += kHex[byte >> 4U];
    out += kHex[byte & 15U];
  }
  return out;
}

std::string base64_encode(std::string_view bytes) {
  std::string out = encode(bytes, kStandard);
  out.append((4 - out.size() % 4) % 4, '=');
  return out;
}

Result<std::string> base64_decode(std::string_view text) {
  static constexpr auto kValues = values_of(kStandard);
  Decoder out;
  std::size_t digits = 0;
  std::size_t i = out.add_groups(text, kValues);
  for (; (i = skip_line_breaks(text, i)) < text.size(); ++i) {
    const std::int8_t value = kValues[static_cast<unsigned char>(text[i])];
    if (value < 0) break;
    ++digits;
    out.add(value);
  }
  const std::size_t last = digits % 4;  // digits of the group that was not filled
  if (i == text.size()) {
    if (last != 0) return illegal_base64_error(i - last);
    return out.take();
  }
  if (text[i] != '=' || last < 2) return illegal_base64_error(i);
  if (last == 2) {
    const std::size_t second = skip_line_breaks(text, i + 1);
    if (second == text.size()) return illegal_base64_error(second);
    if (text[second] != '=') return illegal_base64_error(second - 1);
    i = second;
  }
  i = skip_line_breaks(text, i + 1);
  if (i != text.size()) return illegal_base64_error(i);
  return out.take();
}

std::string base64url_encode(std::string_view bytes) { return encode(bytes, kUrl); }

Result<std::string> base64url_decode(std::string_view text) {
  static constexpr auto kValues = values_of(kUrl);
  if (text.size() % 4 == 1) return illegal_base64_error(text.size() - 1);
  Decoder out;
  for (std::size_t i = out.add_groups(text, kValues); i < text.size(); ++i) {
    const std::int8_t value = kValues[static_cast<unsigned char>(text[i])];
    if (value < 0) return illegal_base64_error(i);
    out.add(value);
  }
  // Otherwise a signed token would have several valid encodings.
  if (!out.trailing_bits_are_zero()) return illegal_base64_error(text.size() - 1);
  return out.take();
}

int hex_digit(char c) noexcept {
  if (c >= '0' && c <= '9') return c - '0';
  if (c >= 'a' && c <= 'f') return c - 'a' + 10;
  if (c >= 'A' && c <= 'F') return c - 'A' + 10;
  return -1;
}

std::string xml_escape(std::string_view text) {
  std::string out;
  for (const char c : text) {
    if (c == '<') {
      out += "&lt;";
    } else if (c == '>') {
      out += "&gt;";
    } else if (c == '&') {
      out += "&amp;";
    } else if (c == '"') {
      out += "&quot;";
    } else {
      out += c;
    }
  }
  return out;
}

std::size_t character_count(std::string_view text) noexcept {
  return static_cast<std::size_t>(
      std::ranges::count_if(text, [](char c) { return (c & 0xc0) != 0x80; }));
}

}  // namespace skiff
