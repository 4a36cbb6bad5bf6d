// The scanner of parse_json() and JsonIndex. See docs/decisions/0003-libraries.md.
#pragma once

// RapidJSON defines this only with NDEBUG. It keeps the stream in registers.
#define RAPIDJSON_FORCEINLINE __attribute__((always_inline))
#include <rapidjson/reader.h>

#include <memory>

#include "codec/json_text.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {

// RapidJSON copies its stream for each token. A copy of the whole struct would stall the CPU,
// which has just written a part of it.
struct JsonStream : rapidjson::InsituStringStream {
  using GenericInsituStringStream::GenericInsituStringStream;
  JsonStream(const JsonStream& other) : GenericInsituStringStream(other.head_) { *this = other; }
  JsonStream& operator=(const JsonStream& other) {
    src_ = other.src_;
    return *this;
  }
};

}  // namespace skiff::api

template <>
struct rapidjson::StreamTraits<skiff::api::JsonStream> : StreamTraits<InsituStringStream> {};

namespace skiff::api {

// `text` is a well-formed number. Null if it is too large.
Value parse_json_number(std::string_view text);

// The base of classes that receive RapidJSON's events. Returning false stops it.
struct JsonHandler {
  // Never called: numbers come as text.
  bool Int(int) { return false; }
  bool Uint(unsigned) { return false; }
  bool Int64(std::int64_t) { return false; }
  bool Uint64(std::uint64_t) { return false; }
  bool Double(double) { return false; }
};

class JsonReader {
 public:
  // RapidJSON recurses, so every handler must stop at this depth.
  static constexpr std::size_t kMaxDepth = kStoredLimits.max_depth;

  explicit JsonReader(std::string_view text SKIFF_LIFETIMEBOUND);

  // Call once. The strings that `handler` receives live as long as the reader.
  rapidjson::ParseResult read(auto& handler) {
    constexpr unsigned kFlags = rapidjson::kParseInsituFlag |
                                rapidjson::kParseValidateEncodingFlag |
                                rapidjson::kParseNumbersAsStringsFlag;
    const auto result = rapidjson::GenericReader<Utf8, Utf8>().Parse<kFlags>(stream_, handler);
    if (result.IsError() || offset() == text_.size()) return result;
    return {rapidjson::kParseErrorDocumentRootNotSingular, offset()};  // a NUL byte
  }

  std::string_view text() const { return text_; }
  // After the bracket, while the start or end of a container is reported.
  std::size_t offset() const { return static_cast<std::size_t>(stream_.src_ - stream_.head_); }
  // While the start of a container is reported: continues at its closing bracket.
  void skip_to(std::size_t bracket) { stream_.src_ = stream_.head_ + bracket; }
  // Where a reported string is in text(). Null if it has escapes, which make it longer there.
  const char* find_verbatim(std::string_view decoded) const {
    const char* begin = text_.data() + (decoded.data() - stream_.head_);
    const char* end = begin + decoded.size();
    return end[0] == '"' && end[-1] != '\\' ? begin : nullptr;
  }

 private:
  static constexpr std::size_t kLookahead = 16;  // how far skip_plain() looks

  // Moves plain text and the most common escapes from `from` to `to`, which is at least kLookahead
  // before it, and returns where both end. Files in ConfigMaps have an escape every few bytes.
  static std::pair<char*, char*> unescape(char* from, char* to);

  // A RapidJSON encoding that validates whole runs of UTF-8 instead of single characters.
  struct Utf8 : rapidjson::UTF8<> {
    using UTF8::Encode;
    using UTF8::Validate;
    [[gnu::always_inline]] static void Encode(JsonStream& out, unsigned codepoint) {
      // Half a surrogate pair has no encoding: U+FFFD, as in Go.
      rapidjson::InsituStringStream copy = out;  // so that `out` can stay in registers
      UTF8::Encode(copy, codepoint >= 0xD800 && codepoint < 0xE000 ? 0xFFFD : codepoint);
      out.dst_ = copy.dst_;
    }
    // Consumes everything up to a quote, a backslash or a control character, which includes the
    // zero padding. False where the text is not UTF-8. Both streams are the same one.
    [[gnu::always_inline]] static bool Validate(JsonStream& text, JsonStream& /*out*/) {
      char* start = text.src_;
      const char* end = skip_plain(start);
      while (static_cast<signed char>(*end) < 0) {
        const std::size_t n = utf8_length(end, end + 4);
        if (n == 0) break;
        end = skip_plain(end + n);
      }
      const auto size = static_cast<std::size_t>(end - start);
      if (text.dst_ != start) std::memmove(text.dst_, start, size);
      text.dst_ += size;
      text.src_ += size;
      if (*end == '\\' && text.src_ - text.dst_ >= std::ptrdiff_t{kLookahead}) [[unlikely]]
        std::tie(text.src_, text.dst_) = unescape(text.src_, text.dst_);
      return size != 0;
    }
  };

  std::string_view text_;
  std::unique_ptr<char[]> copy_;  // RapidJSON needs a final NUL, and decodes strings in place
  JsonStream stream_;
};

}  // namespace skiff::api
