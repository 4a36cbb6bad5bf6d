// The docker reference grammar: [host[:port]/]path[:tag][@digest].
#include <fmt/format.h>

#include <algorithm>

#include "skiff/lib/base/text.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {
namespace {

constexpr std::size_t kMaxName = 255;

bool is_lower(char c) { return c >= 'a' && c <= 'z'; }
bool is_upper(char c) { return c >= 'A' && c <= 'Z'; }
bool is_word_char(char c) { return is_lower(c) || is_upper(c) || is_digit(c) || c == '_'; }

// Runs of [a-z0-9] joined by one of ".", "_", "__" or any number of "-".
bool is_path_component(std::string_view s) {
  std::size_t i = 0;
  const auto run = [&] {
    const std::size_t from = i;
    while (i < s.size() && (is_lower(s[i]) || is_digit(s[i]))) ++i;
    return i > from;
  };
  if (!run()) return false;
  while (i < s.size()) {
    if (s[i] == '.') {
      ++i;
    } else if (s[i] == '_') {
      ++i;
      if (i < s.size() && s[i] == '_') ++i;
    } else if (s[i] == '-') {
      while (i < s.size() && s[i] == '-') ++i;
    } else {
      return false;
    }
    if (!run()) return false;
  }
  return true;
}

bool is_repository_path(std::string_view s) {
  while (true) {
    const auto slash = s.find('/');
    if (!is_path_component(s.substr(0, slash))) return false;
    if (slash == std::string_view::npos) return true;
    s.remove_prefix(slash + 1);
  }
}

bool is_host_label(std::string_view s) {
  const auto is_allowed = [](char c) {
    return is_lower(c) || is_upper(c) || is_digit(c) || c == '-';
  };
  return !s.empty() && s.front() != '-' && s.back() != '-' &&
         std::all_of(s.begin(), s.end(), is_allowed);
}

bool is_valid_host(std::string_view s) {
  if (s.starts_with('[')) {
    const auto end = s.find(']');
    if (end == std::string_view::npos || end < 3) return false;
    s.remove_prefix(end + 1);
    if (s.empty()) return true;
    if (s.front() != ':') return false;
    s.remove_prefix(1);
    return !s.empty() && std::all_of(s.begin(), s.end(), is_digit);
  }
  const auto colon = s.find(':');
  if (colon != std::string_view::npos) {
    const auto port = s.substr(colon + 1);
    if (port.empty() || !std::all_of(port.begin(), port.end(), is_digit)) return false;
    s = s.substr(0, colon);
  }
  while (true) {
    const auto dot = s.find('.');
    if (!is_host_label(s.substr(0, dot))) return false;
    if (dot == std::string_view::npos) return true;
    s.remove_prefix(dot + 1);
  }
}

bool is_valid_tag(std::string_view s) {
  const auto is_allowed = [](char c) { return is_word_char(c) || c == '.' || c == '-'; };
  return !s.empty() && s.size() <= 128 && is_word_char(s.front()) &&
         std::all_of(s.begin(), s.end(), is_allowed);
}

bool is_valid_digest(std::string_view s) {
  const auto colon = s.find(':');
  if (colon == std::string_view::npos) return false;
  const auto algorithm = s.substr(0, colon), hex = s.substr(colon + 1);
  const std::size_t length = algorithm == "sha256" ? 64 : algorithm == "sha512" ? 128 : 0;
  return length != 0 && hex.size() == length && std::all_of(hex.begin(), hex.end(), [](char c) {
           return is_digit(c) || (c >= 'a' && c <= 'f');
         });
}

bool looks_like_host(std::string_view first) {
  return first == "localhost" || first.find_first_of(".:[") != std::string_view::npos ||
         std::any_of(first.begin(), first.end(), is_upper);
}

Error reference_error(std::string_view text, std::string_view reason) {
  return {Code::invalid, fmt::format("couldn't parse image reference \"{}\": {}", text, reason)};
}

}  // namespace

Result<ImageReference> ImageReference::parse(std::string_view text) {
  ImageReference ref;
  std::string_view rest = text;
  if (const auto at = rest.find('@'); at != std::string_view::npos) {
    ref.digest = rest.substr(at + 1);
    rest = rest.substr(0, at);
    if (!is_valid_digest(ref.digest)) return reference_error(text, "invalid reference format");
  }
  const auto slash = rest.rfind('/');
  const auto colon = rest.rfind(':');
  const bool tagged =
      colon != std::string_view::npos && (slash == std::string_view::npos || colon > slash);
  if (tagged) {
    ref.tag = rest.substr(colon + 1);
    rest = rest.substr(0, colon);
    if (!is_valid_tag(ref.tag)) return reference_error(text, "invalid reference format");
  } else if (ref.digest.empty()) {
    ref.tag = "latest";
  }
  const auto first = rest.find('/');
  if (first != std::string_view::npos && looks_like_host(rest.substr(0, first))) {
    ref.registry = canonical_registry(rest.substr(0, first));
    rest.remove_prefix(first + 1);
    if (!is_valid_host(ref.registry)) return reference_error(text, "invalid reference format");
  }
  ref.repository = rest;
  if (!is_repository_path(rest)) {
    if (std::any_of(rest.begin(), rest.end(), is_upper)) {
      return reference_error(
          text,
          fmt::format("invalid reference format: repository name ({}) must be lowercase", rest));
    }
    return reference_error(text, "invalid reference format");
  }
  if (ref.name().size() > kMaxName) {
    return reference_error(
        text, fmt::format("repository name must not be more than {} characters", kMaxName));
  }
  // Every name passes through here, so a name with a registry has one spelling everywhere.
  return normalize_reference(std::move(ref), "");
}

std::string canonical_registry(std::string_view host) {
  return std::string(host == "index.docker.io" ? "docker.io" : host);
}

std::string ImageReference::name() const {
  return registry.empty() ? repository : registry + "/" + repository;
}

ImageReference normalize_reference(ImageReference name, const std::string& default_registry) {
  const bool hub = name.registry == "docker.io" || name.registry.empty();
  if (name.registry.empty()) name.registry = canonical_registry(default_registry);
  if (hub && !name.registry.empty() && name.repository.find('/') == std::string::npos) {
    name.repository.insert(0, "library/");
  }
  return name;
}

std::string ImageReference::to_string() const {
  return digest.empty() ? name() + ":" + tag : name() + "@" + digest;
}

}  // namespace skiff::runtime
