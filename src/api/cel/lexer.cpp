#include "cel/lexer.hpp"

#include <charconv>
#include <cmath>
#include <cstdlib>

#include "codec/json_text.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

bool starts_name(char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_'; }

class Lexer {
 public:
  explicit Lexer(std::string_view text) : text_(text) {}

  Result<Tokens> run() {
    for (;;) {
      skip_space();
      Token t;
      t.at = at_;
      if (at_ == text_.size()) {
        out_.all.push_back(std::move(t));
        return std::move(out_);
      }
      SKIFF_CHECK(token(t));
      out_.all.push_back(std::move(t));
    }
  }

 private:
  char peek(std::size_t ahead = 0) const {
    return at_ + ahead < text_.size() ? text_[at_ + ahead] : '\0';
  }
  Error syntax_error(std::string_view reason) const {
    return error_at(text_, at_, "Syntax error: " + std::string(reason));
  }

  void note_nonstandard(std::string_view reason) {
    if (!out_.nonstandard) out_.nonstandard = syntax_error(reason);
  }

  void skip_space() {
    while (at_ < text_.size()) {
      const char c = peek();
      if (c == '/' && peek(1) == '/') {
        while (at_ < text_.size() && peek() != '\n') ++at_;
      } else if (c == ' ' || c == '\t' || c == '\n' || c == '\r' || c == '\f') {
        ++at_;
      } else {
        return;
      }
    }
  }

  Result<void> token(Token& t) {
    if (is_digit(peek()) || (peek() == '.' && is_digit(peek(1)))) return number(t);
    if (const std::size_t prefix = string_prefix(); prefix != std::string::npos) {
      return string(t, prefix);
    }
    if (starts_name(peek())) {
      const std::size_t begin = at_;
      while (starts_name(peek()) || is_digit(peek())) ++at_;
      t.type = Token::Type::name;
      t.text = text_.substr(begin, at_ - begin);
      return {};
    }
    if (peek() == '`') return quoted_name(t);
    static constexpr std::string_view kSymbols[] = {"&&", "||", "==", "!=", "<=", ">=", "<", ">",
                                                    "+",  "-",  "*",  "/",  "%",  "!",  "?", ":",
                                                    ".",  ",",  "(",  ")",  "[",  "]",  "{", "}"};
    for (const std::string_view s : kSymbols) {
      if (!text_.substr(at_).starts_with(s)) continue;
      t.type = Token::Type::symbol;
      t.text = s;
      at_ += s.size();
      return {};
    }
    return syntax_error("token recognition error at: '" + std::string(1, peek()) + "'");
  }

  // Field names that are not identifiers, in backquotes:
  // object.metadata.labels.`app.kubernetes.io/name`.
  Result<void> quoted_name(Token& t) {
    const auto end = text_.find('`', at_ + 1);
    if (end == std::string_view::npos) return syntax_error("unterminated field name");
    note_nonstandard("unsupported syntax: '`'");
    t.type = Token::Type::name;
    t.text = text_.substr(at_ + 1, end - at_ - 1);
    at_ = end + 1;
    return {};
  }

  Result<void> number(Token& t) {
    t.type = Token::Type::literal;
    const bool hex = peek() == '0' && (peek(1) == 'x' || peek(1) == 'X');
    if (hex && peek(1) == 'X') note_nonstandard("invalid int literal");
    if (hex) at_ += 2;
    const std::size_t begin = at_;
    bool is_double = false;
    while (hex ? hex_digit(peek()) >= 0 : is_digit(peek())) ++at_;
    if (!hex && peek() == '.' && is_digit(peek(1))) {
      is_double = true;
      ++at_;
      while (is_digit(peek())) ++at_;
    }
    if (!hex && (peek() == 'e' || peek() == 'E')) {
      is_double = true;
      ++at_;
      if (peek() == '+' || peek() == '-') ++at_;
      if (!is_digit(peek())) note_nonstandard("invalid double literal");
      while (is_digit(peek())) ++at_;
    }
    const char* first = text_.data() + begin;
    const char* last = text_.data() + at_;
    if (is_double) {
      const double d = std::strtod(std::string(first, last).c_str(), nullptr);
      if (std::isinf(d)) return syntax_error("invalid double literal");
      t.literal = Data(d);
      return {};
    }
    std::uint64_t n = 0;
    if (std::from_chars(first, last, n, hex ? 16 : 10).ec != std::errc()) {
      return syntax_error("invalid int literal");
    }
    if (peek() == 'u' || peek() == 'U') {
      ++at_;
      t.literal = Data(Unsigned{n});
    } else if (n > static_cast<std::uint64_t>(INT64_MAX) + 1) {
      return syntax_error("invalid int literal");
    } else {
      t.literal = Data(static_cast<std::int64_t>(n));  // the parser checks 9223372036854775808
    }
    return {};
  }

  // Returns the number of prefix letters (r, b) before a quote, or npos if no string starts here.
  std::size_t string_prefix() const {
    for (std::size_t i = 0; i <= 2; ++i) {
      const char c = peek(i);
      if (c == '"' || c == '\'') return i;
      if (c != 'r' && c != 'R' && c != 'b' && c != 'B') break;
    }
    return std::string::npos;
  }

  Result<void> string(Token& t, std::size_t prefix) {
    bool raw = false;
    bool bytes = false;
    for (std::size_t i = 0; i < prefix; ++i) {
      raw = raw || peek(i) == 'r' || peek(i) == 'R';
      bytes = bytes || peek(i) == 'b' || peek(i) == 'B';
    }
    if (prefix == 2 && lower(text_.substr(at_, 2)) != "br") note_nonstandard("invalid prefix");
    at_ += prefix;
    std::string quote(1, peek());
    if (peek(1) == quote[0] && peek(2) == quote[0]) quote = std::string(3, quote[0]);
    at_ += quote.size();
    std::string out;
    while (!text_.substr(at_).starts_with(quote)) {
      if (at_ == text_.size() || (quote.size() == 1 && peek() == '\n')) {
        return syntax_error("unterminated string");
      }
      if (peek() == '\\' && !raw) {
        SKIFF_CHECK(escape(out, bytes));
      } else if (peek() == '\r') {  // every kind of line break is \n
        if (quote.size() == 1) note_nonstandard("unterminated string");
        if (peek(1) != '\n') out += '\n';
        ++at_;
      } else {
        out += text_[at_++];
      }
    }
    at_ += quote.size();
    t.type = Token::Type::literal;
    t.literal = bytes ? Data(Bytes{std::move(out)}) : Data(std::move(out));
    return {};
  }

  Result<void> escape(std::string& out, bool bytes) {
    ++at_;
    const char c = peek();
    ++at_;
    static constexpr std::string_view kEscapeLetters = "abfnrtv\\'\"`?";
    static constexpr std::string_view kUnescaped = "\a\b\f\n\r\t\v\\'\"`?";
    if (const auto i = kEscapeLetters.find(c); i != std::string_view::npos && c != '\0') {
      out += kUnescaped[i];
      return {};
    }
    std::size_t digits = 0;
    unsigned base = 16;
    if (c == 'x' || c == 'X') digits = 2;
    if (c == 'u') digits = 4;
    if (c == 'U') digits = 8;
    if (c >= '0' && c <= '3') {
      digits = 3;
      base = 8;
      --at_;
    }
    if (digits == 0) return syntax_error("invalid escape sequence");
    std::uint32_t value = 0;
    for (std::size_t i = 0; i < digits; ++i) {
      const int d = hex_digit(peek());
      if (d < 0 || static_cast<unsigned>(d) >= base) return syntax_error("invalid escape sequence");
      value = value * base + static_cast<unsigned>(d);
      ++at_;
    }
    if (bytes && digits >= 4) note_nonstandard("invalid escape sequence");
    if (bytes && digits < 4) {
      out += static_cast<char>(value);
    } else if (value > 0x10ffff || (value >= 0xd800 && value < 0xe000)) {
      return syntax_error("invalid code point");
    } else {
      append_utf8(out, value);
    }
    return {};
  }

  std::string_view text_;
  std::size_t at_ = 0;
  Tokens out_;
};

}  // namespace

Error error_at(std::string_view text, std::size_t at, std::string_view message) {
  at = std::min(at, text.size());
  const std::size_t begin = at == 0 ? 0 : text.rfind('\n', at - 1) + 1;
  const auto line =
      1 + std::count(text.begin(), text.begin() + static_cast<std::ptrdiff_t>(begin), '\n');
  const std::string_view source_line = text.substr(begin, text.find('\n', begin) - begin);
  const std::size_t column = character_count(text.substr(begin, at - begin));
  return bad_request(fmt::format("ERROR: <input>:{}:{}: {}\n | {}\n | {}^", line, column + 1,
                                 message, source_line, std::string(column, '.')));
}

Result<Tokens> tokenize(std::string_view text) { return Lexer(text).run(); }

}  // namespace skiff::api::cel
