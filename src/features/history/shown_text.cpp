#include "shown_text.hpp"

#include <algorithm>

#include "skiff/features/kubectl/session.hpp"
#include "skiff/lib/base/terminal.hpp"

namespace skiff::history {

std::string one_line(std::string_view text) {
  static constexpr std::pair<std::string_view, std::string_view> kEscapes[] = {
      {"\n", "\\n"}, {"\t", "\\t"}, {"\u2028", "\\u2028"}, {"\u2029", "\\u2029"}};
  const std::string escaped = escape_controls(text);
  std::string out;
  for (std::string_view rest = escaped; !rest.empty();) {
    const auto* found =
        std::ranges::find_if(kEscapes, [&](const auto& e) { return rest.starts_with(e.first); });
    const bool plain = found == std::end(kEscapes);
    out += plain ? rest.substr(0, 1) : found->second;
    rest.remove_prefix(plain ? 1 : found->first.size());
  }
  return out;
}

std::string one_word(std::string_view text) {
  std::string line = one_line(text);
  if (line == text && text.find_first_of(" \"") == std::string_view::npos) return line;
  return one_line(api::to_json(api::Value(std::string(text))));
}

std::string shown_name(const api::Resource& resource, std::string_view name) {
  return kubectl::display_name(resource, one_word(name));
}

}  // namespace skiff::history
