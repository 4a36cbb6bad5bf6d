// Parses environment files for fileKeyRef (KEP-3721).
#include <algorithm>

#include "skiff/lib/base/text.hpp"
#include "spec/environment.hpp"

namespace skiff::kubelet {
namespace {

constexpr std::string_view kBlank = " \t\r";

std::string_view skip_blank(std::string_view line) {
  return line.substr(std::min(line.find_first_not_of(kBlank), line.size()));
}

}  // namespace

Result<std::optional<std::string>> env_file_value(std::string_view text, std::string_view name) {
  const auto parse_error = [](int line, const char* reason) {
    return invalid(fmt::format("invalid environment variable format at line {}: {}", line, reason));
  };
  int number = 0;
  while (!text.empty()) {
    const std::string_view whole = text;
    const std::string_view line = skip_blank(next_token(text, '\n'));
    ++number;
    if (line.empty() || line.front() == '#') continue;
    const std::size_t equals = line.find('=');
    if (equals == std::string_view::npos) return parse_error(number, "missing '='");
    const std::string_view variable = line.substr(0, equals);
    if (variable.empty()) return parse_error(number, "empty variable name");
    if (variable.find_first_of(kBlank) != std::string_view::npos) {
      return parse_error(number, "whitespace before '=' is not allowed");
    }
    const std::string_view rest = line.substr(equals + 1);
    // As in a shell, whitespace after the equals sign means an empty value.
    if (rest.empty() || kBlank.find(rest.front()) != std::string_view::npos) {
      if (variable == name) return std::optional<std::string>();
      continue;
    }
    if (rest.front() != '\'') return parse_error(number, "value must be enclosed in single quotes");
    const std::size_t begin = static_cast<std::size_t>(rest.data() - whole.data()) + 1;
    const std::size_t end = whole.find('\'', begin);
    if (end == std::string_view::npos) return parse_error(number, "unclosed single quote");
    const std::string_view value = whole.substr(begin, end - begin);
    text = whole.substr(end + 1);
    const std::string_view after = skip_blank(next_token(text, '\n'));
    number += static_cast<int>(std::count(value.begin(), value.end(), '\n'));
    if (!after.empty() && after.front() != '#') {
      return parse_error(number, "unexpected content after closing quote");
    }
    if (variable == name) return std::optional<std::string>(value);
  }
  return std::optional<std::string>();
}

}  // namespace skiff::kubelet
