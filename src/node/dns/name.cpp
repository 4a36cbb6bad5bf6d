// DNS name conversion and comparison.
#include <fmt/format.h>

#include <algorithm>

#include "message.hpp"

namespace skiff::dns {
namespace {

constexpr std::size_t kMaxLabel = 63, kMaxName = 255;

}  // namespace

Result<Name> name_from_text(std::string_view text) {
  if (text.ends_with('.')) text.remove_suffix(1);
  Name name;
  while (!text.empty()) {
    const std::size_t end = std::min(text.find('.'), text.size());
    if (end == 0 || end > kMaxLabel || end + 1 == text.size()) {
      return Error{Code::invalid, "not a domain name"};
    }
    name.push_back(static_cast<char>(end));
    name.append(text.substr(0, end));
    text.remove_prefix(std::min(end + 1, text.size()));
  }
  name.push_back('\0');
  if (name.size() > kMaxName) return Error{Code::invalid, "not a domain name: too long"};
  return name;
}

std::string text_of(std::string_view name) {
  std::string text;
  for (const std::string_view label : labels_of(name)) {
    for (const char c : label) {
      if (c > ' ' && c < '\x7f' && c != '.' && c != '\\') {
        text.push_back(c);
      } else {
        text += fmt::format("\\{:03}", static_cast<unsigned char>(c));
      }
    }
    text.push_back('.');
  }
  return text.empty() ? "." : text;
}

bool is_subdomain(std::string_view name, std::string_view zone) noexcept {
  while (name.size() > zone.size()) {
    name.remove_prefix(static_cast<std::size_t>(static_cast<unsigned char>(name[0])) + 1);
  }
  return iequals(name, zone);
}

std::vector<std::string_view> labels_of(std::string_view name) {
  std::vector<std::string_view> labels;
  while (name.size() > 1) {
    const auto length = static_cast<std::size_t>(static_cast<unsigned char>(name[0]));
    labels.push_back(name.substr(1, length));
    name.remove_prefix(length + 1);
  }
  return labels;
}

}  // namespace skiff::dns
