#include "formats/email.hpp"

#include <algorithm>

#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

enum class MailWord : std::uint8_t { plain, encoded, encoded_empty, unknown_charset };

bool is_q_encoding(std::string_view text) {
  for (std::size_t at = text.find('='); at != text.npos; at = text.find('=', at + 3)) {
    if (at + 2 >= text.size() || hex_digit(text[at + 1]) < 0 || hex_digit(text[at + 2]) < 0)
      return false;
  }
  return std::ranges::all_of(
      text, [](char c) { return (c > ' ' && c <= '~') || c == '\n' || c == '\r'; });
}

// An encoded word is =?CHARSET?ENCODING?TEXT?= (RFC 2047). A malformed one is a plain word.
MailWord classify_mail_word(std::string_view word) {
  if (!word.starts_with("=?") || !word.ends_with("?=") || std::ranges::count(word, '?') != 4)
    return MailWord::plain;
  const auto parts = split(word, '?');
  const std::string_view charset = parts[1], encoding = parts[2], text = parts[3];
  const bool decodes = iequals(encoding, "b") ? base64_decode(text).has_value()
                                              : iequals(encoding, "q") && is_q_encoding(text);
  if (charset.empty() || !decodes) return MailWord::plain;
  if (!iequals(charset, "utf-8") && !iequals(charset, "iso-8859-1") &&
      !iequals(charset, "us-ascii"))
    return MailWord::unknown_charset;
  return text.empty() ? MailWord::encoded_empty : MailWord::encoded;
}

// Each function removes what it has matched from the text.
class EmailParser {
 public:
  explicit EmailParser(std::string_view text) : rest_(text) {}

  bool parse() { return address(true) && comments() && rest_.empty(); }

 private:
  // Includes the bytes of all characters beyond ASCII (RFC 6532).
  static bool is_visible(unsigned char c) { return c > ' ' && c != 0x7f; }
  static bool is_space(char c) { return c == ' ' || c == '\t'; }

  bool accept(char c) {
    if (!rest_.starts_with(c)) return false;
    rest_.remove_prefix(1);
    return true;
  }

  void skip_spaces() {
    while (!rest_.empty() && is_space(rest_[0])) rest_.remove_prefix(1);
  }

  // The content of a comment, after its opening parenthesis. Comments nest.
  std::optional<std::string> comment() {
    std::string out;
    for (std::size_t depth = 1; depth > 0; rest_.remove_prefix(1)) {
      const bool escaped = accept('\\');
      if (rest_.empty()) return std::nullopt;
      if (!escaped && rest_[0] == '(') ++depth;
      if (!escaped && rest_[0] == ')') --depth;
      if (depth > 0) out += rest_[0];
    }
    return out;
  }

  // Any number of them, with the spaces around.
  bool comments() {
    for (skip_spaces(); accept('('); skip_spaces()) {
      if (!comment()) return false;
    }
    return true;
  }

  // A comment after a bare address is its name, so its words are decoded.
  bool name_in_comment() {
    skip_spaces();
    if (!accept('(')) return true;
    const auto name = comment();
    return name && std::ranges::none_of(split_nonempty(*name, " \t"), [](std::string_view word) {
             return classify_mail_word(word) == MailWord::unknown_charset;
           });
  }

  // Includes dots. May be empty.
  std::string_view atom() {
    constexpr std::string_view kSpecials = "()<>[]:;@\\,\"";
    const auto end = std::ranges::find_if(rest_, [&](char c) {
      return !is_visible(static_cast<unsigned char>(c)) || kSpecials.find(c) != kSpecials.npos;
    });
    const std::string_view out(rest_.begin(), end);
    rest_.remove_prefix(out.size());
    return out;
  }

  bool dot_atom() {
    const std::string_view text = atom();
    return !text.empty() && text.front() != '.' && text.back() != '.' &&
           text.find("..") == text.npos;
  }

  bool quoted_string() {
    for (accept('"'); !accept('"'); rest_.remove_prefix(1)) {
      accept('\\');
      if (rest_.empty()) return false;
      if (!is_visible(static_cast<unsigned char>(rest_[0])) && !is_space(rest_[0])) return false;
    }
    return true;
  }

  bool domain() {
    skip_spaces();
    if (!accept('[')) return dot_atom();
    const std::string_view literal = rest_.substr(0, rest_.find(']'));
    rest_.remove_prefix(literal.size());
    return accept(']') && IpAddress::parse(literal);
  }

  bool addr_spec() {
    skip_spaces();
    if (rest_.starts_with("\"\"")) return false;
    return (rest_.starts_with('"') ? quoted_string() : dot_atom()) && accept('@') && domain();
  }

  // As in Go, a word in an unknown charset ends the name, and comments need a plain word before.
  bool display_name() {
    bool has_text = false, has_plain_word = false;
    for (;; skip_spaces()) {
      if (has_plain_word && !comments()) return false;
      MailWord word = MailWord::plain;
      if (rest_.starts_with('"')) {
        if (!quoted_string()) return false;
      } else if (const std::string_view text = atom(); text.empty()) {
        return has_text;
      } else {
        word = classify_mail_word(text);
      }
      if (word == MailWord::unknown_charset) return has_text;
      has_text = has_text || word != MailWord::encoded_empty;
      has_plain_word = has_plain_word || word == MailWord::plain;
    }
  }

  bool address(bool may_be_group) {
    skip_spaces();
    const std::string_view start = rest_;
    if (addr_spec()) return name_in_comment();
    rest_ = start;
    if (!rest_.starts_with('<') && !display_name()) return false;
    skip_spaces();
    if (may_be_group && accept(':')) return address(false) && comments() && accept(';');
    return accept('<') && addr_spec() && accept('>');
  }

  std::string_view rest_;
};

}  // namespace

bool is_email_address(std::string_view text) { return EmailParser(text).parse(); }

}  // namespace skiff::api
