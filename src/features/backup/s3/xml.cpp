#include "s3/xml.hpp"

#include <charconv>
#include <vector>

#include "skiff/lib/base/text.hpp"

namespace skiff::s3 {
namespace {

constexpr std::size_t kMaxDepth = 32;
constexpr std::size_t kMaxEntityLength = 10;

void append_utf8(std::string& out, std::uint32_t c) {
  const auto byte = [&](std::uint32_t b) { out += static_cast<char>(b); };
  if (c < 0x80U) return byte(c);
  if (c < 0x800U) {
    byte(0xC0U | c >> 6U);
  } else {
    if (c < 0x10000U) {
      byte(0xE0U | c >> 12U);
    } else {
      byte(0xF0U | c >> 18U);
      byte(0x80U | (c >> 12U & 0x3FU));
    }
    byte(0x80U | (c >> 6U & 0x3FU));
  }
  byte(0x80U | (c & 0x3FU));
}

// "lt", "#34", "#x22"; false for others.
bool append_entity(std::string& out, std::string_view name) {
  static constexpr std::pair<std::string_view, char> kNamed[] = {
      {"lt", '<'}, {"gt", '>'}, {"amp", '&'}, {"quot", '"'}, {"apos", '\''}};
  for (const auto& [known, c] : kNamed) {
    if (name != known) continue;
    out += c;
    return true;
  }
  if (!name.starts_with('#')) return false;
  const bool hex = name.substr(1).starts_with('x');
  const std::string_view digits = name.substr(hex ? 2 : 1);
  std::uint32_t c = 0;
  const auto [end, error] =
      std::from_chars(digits.data(), digits.data() + digits.size(), c, hex ? 16 : 10);
  const bool whole = error == std::errc() && end == digits.data() + digits.size();
  if (!whole || c == 0 || c > 0x10FFFFU || (c >= 0xD800U && c < 0xE000U)) return false;
  append_utf8(out, c);
  return true;
}

class Parser {
 public:
  Parser(std::string_view text, const XmlVisitor& each) : rest_(text), each_(each) {}

  Result<void> run() {
    while (!rest_.empty()) {
      const bool valid = rest_.front() == '<' ? markup() : text();
      if (!valid) return Error{Code::invalid, "the response is not valid XML"};
    }
    if (!open_.empty() || !root_closed_)
      return Error{Code::invalid, "the response's XML is truncated"};
    return {};
  }

 private:
  // Consumes input up to and including `end`. Returns false if it is missing.
  bool skip_past(std::string_view end) {
    const std::size_t at = rest_.find(end);
    if (at == std::string_view::npos) return false;
    rest_.remove_prefix(at + end.size());
    return true;
  }

  bool text() {
    const std::string_view part = rest_.substr(0, rest_.find('<'));
    rest_.remove_prefix(part.size());
    if (open_.empty()) return trim(part).empty() || part == "\xEF\xBB\xBF";
    std::string& out = open_.back().text;
    for (std::size_t i = 0; i < part.size(); ++i) {
      if (part[i] != '&') {
        out += part[i];
        continue;
      }
      const std::string_view name = part.substr(i + 1, kMaxEntityLength);
      const std::size_t end = name.find(';');
      if (end == std::string_view::npos || !append_entity(out, name.substr(0, end))) return false;
      i += end + 1;
    }
    return true;
  }

  bool markup() {
    constexpr std::string_view kData = "<![CDATA[";
    if (rest_.starts_with("<?")) return skip_past("?>");
    if (rest_.starts_with("<!--")) return skip_past("-->");
    if (rest_.starts_with(kData) && !open_.empty()) {
      const std::size_t end = rest_.find("]]>");
      if (end == std::string_view::npos) return false;
      open_.back().text += rest_.substr(kData.size(), end - kData.size());
      return skip_past("]]>");
    }
    if (rest_.starts_with("<!")) return false;
    return tag();
  }

  bool tag() {
    // A '>' may stand in an attribute's value.
    char quote = '\0';
    std::size_t end = 1;
    for (; end < rest_.size() && (quote != '\0' || rest_[end] != '>'); ++end) {
      const char c = rest_[end];
      if (quote != '\0') {
        if (c == quote) quote = '\0';
      } else if (c == '"' || c == '\'') {
        quote = c;
      }
    }
    if (end == rest_.size()) return false;
    std::string_view inside = rest_.substr(1, end - 1);
    rest_.remove_prefix(end + 1);
    if (inside.starts_with('/')) return close(trim(inside.substr(1)));
    const bool empty = inside.ends_with('/');
    if (empty) inside.remove_suffix(1);
    const std::string_view name = inside.substr(0, inside.find_first_of(" \t\r\n"));
    if (name.empty() || open_.size() == kMaxDepth || root_closed_) return false;
    open_.push_back({path_.size(), ""});
    if (!path_.empty()) path_ += '/';
    path_ += name;
    return !empty || close(name);
  }

  bool close(std::string_view name) {
    if (open_.empty()) return false;
    if (std::string_view(path_).substr(path_.rfind('/') + 1) != name) return false;
    each_(path_, open_.back().text);
    path_.resize(open_.back().parent_path_length);
    open_.pop_back();
    root_closed_ = open_.empty();
    return true;
  }

  struct OpenElement {
    std::size_t parent_path_length;
    std::string text;
  };
  std::string_view rest_;
  const XmlVisitor& each_;
  std::string path_;
  std::vector<OpenElement> open_;
  bool root_closed_ = false;  // the root has ended
};

}  // namespace

Result<void> read_xml(std::string_view text, const XmlVisitor& each) {
  return Parser(text, each).run();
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

}  // namespace skiff::s3
