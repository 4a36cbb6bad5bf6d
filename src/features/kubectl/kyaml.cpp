#include "kyaml.hpp"

#include <algorithm>
#include <cctype>

#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

// The text as it stands between double quotes.
std::string kyaml_escaped(std::string_view text) {
  // YAML would read these as line breaks, or refuse them.
  constexpr std::pair<std::string_view, std::string_view> kEscapes[] = {
      {"\"", "\\\""},        {"\\", "\\\\"},       {"\r", "\\r"},     {"\n", "\\n"},
      {"\x1b", "\\e"},       {"\u2028", "\\L"},    {"\u2029", "\\P"}, {"\ufeff", "\\ufeff"},
      {"\ufffe", "\\ufffe"}, {"\uffff", "\\uffff"}};
  std::string out;
  while (!text.empty()) {
    const auto byte = [&](std::size_t i) { return static_cast<unsigned char>(text[i]); };
    const auto* named =
        std::ranges::find_if(kEscapes, [&](const auto& e) { return text.starts_with(e.first); });
    std::size_t length = 1;
    if (named != std::end(kEscapes)) {
      out += named->second;
      length = named->first.size();
    } else if (text.size() > 1 && byte(0) == 0xc2 && byte(1) < 0xa0) {  // a C1 control character
      out += fmt::format("\\u{:04x}", byte(length++));
    } else if (std::iscntrl(byte(0)) != 0 && text[0] != '\t') {
      out += fmt::format("\\x{:02x}", byte(0));
    } else {
      out += text[0];
    }
    text.remove_prefix(length);
  }
  return out;
}

// Quotes all that a parser might read as something other than a string.
std::string kyaml_key(std::string_view key) {
  const auto is_word = [](unsigned char c) { return std::isalnum(c) != 0 || c == '_'; };
  const auto is_inner = [&](char c) { return is_word(c) || c == '-' || c == '.' || c == '/'; };
  static const auto reserved = split("true false t f yes no y n on off null inf infinity nan", ' ');
  const bool is_plain = !key.empty() && std::ranges::all_of(key, is_inner) && is_word(key.back()) &&
                        std::isalpha(key.front()) != 0 &&
                        std::ranges::count(reserved, lower(key)) == 0;
  return is_plain ? std::string(key) : '"' + kyaml_escaped(key) + '"';
}

// Text with newlines gets a line for each. A backslash hides the added line breaks, and protects
// leading blanks.
std::string kyaml_string(std::string_view text, const std::string& indent) {
  if (text.find('\n') == text.npos) return '"' + kyaml_escaped(text) + '"';
  std::string out = "\"\\\n";
  while (!text.empty()) {
    const std::string_view line = text.substr(0, std::min(text.find('\n'), text.size()) + 1);
    out += indent + (line[0] == ' ' || line[0] == '\t' ? '\\' : ' ') + kyaml_escaped(line) + "\\\n";
    text.remove_prefix(line.size());
  }
  return out + indent + '"';
}

void append_kyaml(const Value& value, const std::string& indent, std::string& out) {
  const auto is_collection = [](const Value& v) { return v.is_object() || v.is_array(); };
  const std::string inner = indent + "  ";
  const auto append_line = [&](const std::string& prefix, const Value& child) {
    out += inner + prefix;
    append_kyaml(child, inner, out);
    out += ",\n";
  };
  if (value.is_string()) {
    out += kyaml_string(value.as_string(), inner);
  } else if (!is_collection(value) || value.empty()) {
    out += api::to_json(value);
  } else if (value.is_object()) {
    out += "{\n";
    for (const auto& [key, member] : value.members()) append_line(kyaml_key(key) + ": ", member);
    out += indent + "}";
  } else if (std::ranges::all_of(value.items(), is_collection)) {
    for (const char* separator = "["; const Value& item : value.items()) {
      out += std::exchange(separator, ", ");
      append_kyaml(item, indent, out);
    }
    out += "]";
  } else {
    out += "[\n";
    for (const Value& item : value.items()) append_line("", item);
    out += indent + "]";
  }
}

}  // namespace

std::string to_kyaml(const Value& document) {
  std::string out = "---\n";
  append_kyaml(api::with_sorted_keys(document), "", out);
  return out + "\n";
}

}  // namespace skiff::kubectl
