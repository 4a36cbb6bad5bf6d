// Parses JSON (RFC 8259) into a Value. Builds the document from RapidJSON's events and translates
// its errors to those of Go's encoding/json, which name the character and its position.
#include <algorithm>
#include <charconv>

#include "codec/json_reader.hpp"
#include "codec/json_repeats.hpp"
#include "field_reports.hpp"
#include "same_name.hpp"
#include "skiff/api/utf8.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kLinearDuplicates = 16;
// Initial capacity, enough for the open members of most documents.
constexpr std::size_t kTypicalMembers = 32;
constexpr std::size_t kTypicalDepth = 8;

class Builder : public JsonHandler {
 public:
  Builder(std::size_t max_depth, std::vector<std::string>* duplicates)
      : max_depth_(max_depth), duplicates_(duplicates) {
    members_.reserve(kTypicalMembers);
    frames_.reserve(kTypicalDepth);
  }

  bool Null() { return add(Value()); }
  bool Bool(bool b) { return add(Value(b)); }
  bool String(const char* text, unsigned size, bool) {
    new (&next_value()) Value(std::string_view(text, size));
    return true;
  }
  bool RawNumber(const char* text, unsigned size, bool) {
    Value number = parse_json_number({text, size});
    return !number.is_null() && add(std::move(number));
  }
  bool Key(const char* text, unsigned size, bool);
  bool StartObject() { return open(true); }
  bool EndObject(unsigned) { return close(); }
  bool StartArray() { return open(false); }
  bool EndArray(unsigned) { return close(); }

  Value root;
  bool keeps_repeats = false;

 private:
  struct Frame {
    bool is_object;
    std::size_t start;   // index of its first child in members_ or values_
    std::size_t target;  // object: the member whose value is being read
  };

  bool open(bool is_object);
  bool close();
  void drop_duplicates(std::size_t start);
  void report_duplicate(std::string_view name, std::size_t parents);

  // Where the next value belongs. It is null, so a value can be constructed there without a move.
  Value& next_value() {
    if (frames_.empty()) return root;
    return frames_.back().is_object ? members_[frames_.back().target].value
                                    : values_.emplace_back();
  }
  bool add(Value v) {
    next_value().swap(v);
    return true;
  }

  std::size_t max_depth_;
  std::vector<std::string>* duplicates_;
  // Children of the containers still open; moved out, exactly sized, when their container closes.
  std::vector<Member> members_;
  std::vector<Value> values_;
  std::vector<Frame> frames_;
};

bool Builder::open(bool is_object) {
  if (frames_.size() >= max_depth_) return false;
  frames_.push_back({is_object, is_object ? members_.size() : values_.size(), 0});
  return true;
}

bool Builder::Key(const char* text, unsigned size, bool) {
  Frame& frame = frames_.back();
  const std::string_view name(text, size);
  frame.target = members_.size();
  if (members_.size() - frame.start <= kLinearDuplicates) {
    for (std::size_t i = frame.start; i < members_.size(); ++i) {
      if (!same_name(members_[i].name, name) || keeps_repeats) continue;
      frame.target = i;
      members_[i].value = nullptr;
      if (duplicates_ != nullptr) report_duplicate(name, frames_.size() - 1);
      return true;
    }
  }
  members_.emplace_back(name, nullptr);
  return true;
}

// Moves out the elements from `start` on, which are the children of one container.
template <class T>
std::vector<T> take_from(std::vector<T>& all, std::size_t start) {
  const auto first = all.begin() + static_cast<std::ptrdiff_t>(start);
  std::vector<T> children(std::make_move_iterator(first), std::make_move_iterator(all.end()));
  all.erase(first, all.end());
  return children;
}

bool Builder::close() {
  const Frame frame = frames_.back();
  frames_.pop_back();
  if (!frame.is_object) return add(Value::array(take_from(values_, frame.start)));
  if (members_.size() - frame.start > kLinearDuplicates && !keeps_repeats)
    drop_duplicates(frame.start);
  return add(Value::object(take_from(members_, frame.start)));
}

// Large objects: sorted once instead of compared pairwise; of equal names the last survives.
void Builder::drop_duplicates(std::size_t start) {
  std::vector<std::size_t> order(members_.size() - start);
  for (std::size_t i = 0; i < order.size(); ++i) order[i] = start + i;
  std::sort(order.begin(), order.end(), [&](std::size_t a, std::size_t b) {
    const int c = members_[a].name.compare(members_[b].name);
    return c != 0 ? c < 0 : a < b;
  });
  std::vector<std::size_t> overridden;
  for (std::size_t i = 0; i + 1 < order.size(); ++i) {
    if (members_[order[i]].name != members_[order[i + 1]].name) continue;
    overridden.push_back(order[i]);
    if (duplicates_ != nullptr) report_duplicate(members_[order[i]].name, frames_.size());
  }
  if (overridden.empty()) return;
  std::sort(overridden.begin(), overridden.end());
  std::size_t write = overridden.front();
  auto next = overridden.begin();
  for (std::size_t read = write; read < members_.size(); ++read) {
    if (next != overridden.end() && *next == read) {
      ++next;
    } else {
      members_[write++] = std::move(members_[read]);
    }
  }
  members_.erase(members_.begin() + static_cast<std::ptrdiff_t>(write), members_.end());
}

// `parents`: the number of open frames that enclose the object that holds `name`.
void Builder::report_duplicate(std::string_view name, std::size_t parents) {
  if (!can_add_report(duplicates_)) return;
  std::string path;
  for (std::size_t i = 0; i < parents; ++i) {
    const Frame& f = frames_[i];
    if (f.is_object) {
      if (!path.empty()) path += '.';
      path += members_[f.target].name;
    } else {
      path += fmt::format("[{}]", values_.size() - f.start);
    }
  }
  if (!path.empty()) path += '.';
  path += name;
  duplicates_->push_back(std::move(path));
}

// `\uXXXX` at `at` as a number; 0 where there is something else.
unsigned utf16_escape_at(std::string_view text, std::size_t at) {
  if (at > text.size() || text.size() - at < 6 || text.substr(at, 2) != "\\u") return 0;
  const char* digits = text.data() + at + 2;
  unsigned unit = 0;
  return std::from_chars(digits, digits + 4, unit, 16).ptr == digits + 4 ? unit : 0;
}

// Replaces each unpaired high surrogate, which RapidJSON rejects, by U+FFFD, as Go does.
void replace_lone_surrogates(std::string_view text, char* copy) {
  const std::size_t first = std::min(text.find('\\'), text.size());
  std::uint8_t found = 0;  // without a branch, so that the loop is vectorized
  for (std::size_t i = first; i < text.size(); ++i)
    found |= (copy[i] == '\\') & (copy[i + 1] == 'u') & ((copy[i + 2] | 0x20) == 'd');
  if (found == 0) return;
  for (std::size_t i = first; i != std::string::npos; i = text.find('\\', i)) {
    const unsigned unit = utf16_escape_at(text, i);
    if (unit < 0xD800 || unit >= 0xDC00) {
      i += 2;
      continue;
    }
    const unsigned second = utf16_escape_at(text, i + 6);
    if (second >= 0xDC00 && second < 0xE000) {
      i += 12;
    } else {
      std::copy_n("\\ufffd", 6, copy + i);
      i += 6;
    }
  }
}

// `invalid character 'x' looking for ...`, or that the input ended.
std::string unexpected(std::string_view rest, std::string_view context) {
  if (rest.empty()) return "unexpected end of JSON input";
  return "invalid character " + quote_byte(rest[0]) + " " + std::string(context);
}

// The same inside a token, where Go's scanner takes the end of the input for a blank.
std::string unexpected_in(std::string_view rest, std::string_view context) {
  return unexpected(rest.empty() ? " " : rest, context);
}

// Describes an invalid value. RapidJSON uses one error code for all cases.
std::string invalid_value(std::string_view before, std::string_view rest) {
  const std::string_view partial_literal = before.substr(before.find_last_not_of("aeflnrstu") + 1);
  for (const std::string_view word : {"true", "false", "null"}) {
    if (partial_literal.empty() || !word.starts_with(partial_literal)) continue;
    return unexpected_in(rest, "in literal " + std::string(word) + " (expecting '" +
                                   word[partial_literal.size()] + "')");
  }
  if (before.ends_with('-')) return unexpected_in(rest, "in numeric literal");
  return unexpected(rest, "looking for beginning of value");
}

// Returns Go's error message for the token at `at`; `here` is the unexpected character.
std::string explain(rapidjson::ParseErrorCode code, std::string_view text, std::size_t at,
                    std::size_t here) {
  const std::string_view rest = text.substr(here);
  switch (code) {
    case rapidjson::kParseErrorDocumentRootNotSingular:
      return unexpected(rest, "after top-level value");
    case rapidjson::kParseErrorObjectMissName:
      return unexpected(rest, "looking for beginning of object key string");
    case rapidjson::kParseErrorObjectMissColon:
      return unexpected(rest, "after object key");
    case rapidjson::kParseErrorObjectMissCommaOrCurlyBracket:
      return unexpected(rest, "after object key:value pair");
    case rapidjson::kParseErrorArrayMissCommaOrSquareBracket:
      return unexpected(rest, "after array element");
    case rapidjson::kParseErrorStringMissQuotationMark:
      return unexpected(rest, "in string literal");
    case rapidjson::kParseErrorStringEscapeInvalid:
      // RapidJSON also reports this error for an unescaped control character.
      if (at == here) return unexpected(rest, "in string literal");
      return unexpected_in(rest, "in string escape code");
    case rapidjson::kParseErrorStringUnicodeEscapeInvalidHex:
      return unexpected_in(rest, "in \\u hexadecimal character escape");
    case rapidjson::kParseErrorStringInvalidEncoding:
      return "invalid UTF-8 in string literal";
    case rapidjson::kParseErrorNumberMissFraction:
      return unexpected_in(rest, "after decimal point in numeric literal");
    case rapidjson::kParseErrorNumberMissExponent:
      return unexpected_in(rest, "in exponent of numeric literal");
    default:
      return invalid_value(text.substr(0, here), rest);
  }
}

// The error for a well-formed token that was rejected. `token` extends to the end of the text.
std::string rejected_token_message(std::string_view token) {
  if (token[0] == '{' || token[0] == '[') return "exceeded max depth";
  double ignored = 0;
  const char* end = std::from_chars(token.data(), token.data() + token.size(), ignored).ptr;
  const std::string_view number(token.data(), static_cast<std::size_t>(end - token.data()));
  return "json: cannot unmarshal number " + std::string(number.substr(0, 64)) +
         " into Go value of type float64";
}

Error error_of(const rapidjson::ParseResult& result, std::string_view text, std::size_t here) {
  const bool well_formed = result.Code() == rapidjson::kParseErrorTermination ||
                           result.Code() == rapidjson::kParseErrorNumberTooBig;
  std::size_t at = well_formed ? result.Offset() : here;
  // A container is rejected after its bracket, and a number at its start.
  if (result.Code() == rapidjson::kParseErrorTermination && at == here) --at;
  const std::string message = well_formed ? rejected_token_message(text.substr(at))
                                          : explain(result.Code(), text, result.Offset(), here);
  return Error{Code::bad_request, fmt::format("{} (offset {})", message, at)};
}

Result<Value> build_document(std::string_view text, Builder& builder) {
  JsonReader reader(text);
  const rapidjson::ParseResult result = reader.read(builder);
  if (result.IsError()) return error_of(result, text, reader.offset());
  return std::move(builder.root);
}

}  // namespace

// RapidJSON 1.1.0 can read past a number's end when it is asked for full precision, so the digits
// are converted here.
Value parse_json_number(std::string_view text) {
  const char* end = text.data() + text.size();
  std::int64_t integer = 0;
  const auto whole = std::from_chars(text.data(), end, integer);
  if (whole.ec == std::errc() && whole.ptr == end) return integer;
  double value = 0;
  if (std::from_chars(text.data(), end, value).ec == std::errc::result_out_of_range) {
    // Too small reads as zero, too large is an error, as in Go.
    const std::size_t e = text.find_first_of("eE");
    if (e == std::string_view::npos || text[e + 1] != '-') return {};
    value = 0;
  }
  return value == 0 ? 0.0 : value;  // -0 would come back as the integer 0
}

JsonReader::JsonReader(std::string_view text)
    : text_(text),
      copy_(std::make_unique_for_overwrite<char[]>(text.size() + kLookahead)),
      stream_(copy_.get()) {
  std::fill_n(std::copy(text.begin(), text.end(), copy_.get()), kLookahead, '\0');
  replace_lone_surrogates(text, copy_.get());
}

std::pair<char*, char*> JsonReader::unescape(char* from, char* to) {
  while (*from == '\\' && (from[1] == '"' || from[1] == 'n' || from[1] == '\\')) {
    *to++ = from[1] == 'n' ? '\n' : from[1];
    from += 2;
    const auto size = static_cast<std::size_t>(skip_plain(from) - from);
    for (std::size_t i = 0; i < size; i += kLookahead) std::memcpy(to + i, from + i, kLookahead);
    from += size;
    to += size;
  }
  return {from, to};
}

bool is_utf8(std::string_view text) noexcept {
  const char* p = text.data();
  const char* end = p + text.size();
  while ((p = skip_plain(p, end)) != end) {
    const std::size_t n = utf8_length(p, end);
    if (n == 0) return false;
    p += n;
  }
  return true;
}

std::string replace_invalid_utf8(std::string_view text) {
  std::string out;
  const char* p = text.data();
  const char* end = p + text.size();
  while (p != end) {
    const std::size_t n = utf8_length(p, end);
    if (n == 0) {
      out += kReplacementCharacter;
      ++p;
    } else {
      out.append(p, n);
      p += n;
    }
  }
  return out;
}

Result<Value> parse_json(std::string_view text, ParseLimits limits,
                         std::vector<std::string>* duplicate_fields) {
  if (text.size() > limits.max_bytes) {
    return Error{Code::too_large,
                 fmt::format("Request entity too large: limit is {}", limits.max_bytes)};
  }
  Builder builder(std::min(limits.max_depth, JsonReader::kMaxDepth), duplicate_fields);
  return build_document(text, builder);
}

Result<Value> parse_json_with_repeats(std::string_view text) {
  Builder builder(kMaxObjectDepth, nullptr);
  builder.keeps_repeats = true;
  return build_document(text, builder);
}

}  // namespace skiff::api
