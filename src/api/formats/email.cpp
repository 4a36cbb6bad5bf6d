#include "formats/email.hpp"

#include <algorithm>

#include "skiff/lib/base/ip_address.hpp"

namespace skiff::api {
namespace {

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

  // Any number of them, with the spaces around. They nest.
  bool comments() {
    for (skip_spaces(); accept('('); skip_spaces()) {
      for (std::size_t depth = 1; depth > 0; rest_.remove_prefix(1)) {
        const bool escaped = accept('\\');
        if (rest_.empty()) return false;
        if (!escaped && rest_[0] == '(') ++depth;
        if (!escaped && rest_[0] == ')') --depth;
      }
    }
    return true;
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

  bool display_name() {
    for (bool first = true;; first = false) {
      if (rest_.starts_with('"')) {
        if (!quoted_string()) return false;
      } else if (atom().empty()) {
        return !first;
      }
      if (!comments()) return false;
    }
  }

  bool address(bool may_be_group) {
    skip_spaces();
    const std::string_view start = rest_;
    if (addr_spec()) return true;
    rest_ = start;
    if (!rest_.starts_with('<') && !display_name()) return false;
    if (may_be_group && accept(':')) return address(false) && comments() && accept(';');
    return accept('<') && addr_spec() && accept('>');
  }

  std::string_view rest_;
};

}  // namespace

bool is_email_address(std::string_view text) { return EmailParser(text).parse(); }

}  // namespace skiff::api
