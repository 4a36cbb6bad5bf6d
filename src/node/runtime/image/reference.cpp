// The docker reference grammar: [host[:port]/]path[:tag][@digest].
#include <fmt/format.h>
#include <re2/re2.h>

#include <algorithm>

#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {
namespace {

constexpr std::size_t kMaxName = 255, kMaxTag = 128;

// In Latin-1, each byte is a character.
constinit const LazyRE2 kRepositoryPattern = {R"([a-z0-9]+(?:(?:[./]|__?|-+)[a-z0-9]+)*)",
                                              RE2::Latin1};
constinit const LazyRE2 kHostPattern = {
    R"((?:\[[[:xdigit:]:]+\]|[[:alnum:]]+(?:(?:\.|-+)[[:alnum:]]+)*)(?::[0-9]+)?)", RE2::Latin1};
constinit const LazyRE2 kTagPattern = {R"(\w[\w.-]*)", RE2::Latin1};
constinit const LazyRE2 kDigestPattern = {
    "sha256:[0-9a-f]{64}|sha384:[0-9a-f]{96}|sha512:[0-9a-f]{128}", RE2::Latin1};
constinit const LazyRE2 kImageIdPattern = {"[0-9a-f]{64}", RE2::Latin1};

bool is_upper(char c) { return c >= 'A' && c <= 'Z'; }

bool looks_like_host(std::string_view first) {
  return first == "localhost" || first.find_first_of(".:[") != std::string_view::npos ||
         std::any_of(first.begin(), first.end(), is_upper);
}

Error reference_error(std::string_view text, std::string_view reason) {
  return {Code::invalid, fmt::format("couldn't parse image reference \"{}\": {}", text, reason)};
}

}  // namespace

Result<ImageReference> ImageReference::parse(std::string_view text) {
  if (RE2::FullMatch(std::string(text), *kImageIdPattern)) {
    return reference_error(text, "an image ID needs the prefix sha256:");
  }
  ImageReference ref;
  std::string_view rest = text;
  if (const auto at = rest.find('@'); at != std::string_view::npos) {
    ref.digest = rest.substr(at + 1);
    rest = rest.substr(0, at);
    if (!RE2::FullMatch(ref.digest, *kDigestPattern))
      return reference_error(text, "invalid reference format");
  }
  const auto slash = rest.rfind('/');
  const auto colon = rest.rfind(':');
  const bool tagged =
      colon != std::string_view::npos && (slash == std::string_view::npos || colon > slash);
  if (tagged) {
    ref.tag = rest.substr(colon + 1);
    rest = rest.substr(0, colon);
    if (ref.tag.size() > kMaxTag || !RE2::FullMatch(ref.tag, *kTagPattern))
      return reference_error(text, "invalid reference format");
  } else if (ref.digest.empty()) {
    ref.tag = "latest";
  }
  const auto first = rest.find('/');
  if (first != std::string_view::npos && looks_like_host(rest.substr(0, first))) {
    ref.registry = canonical_registry(rest.substr(0, first));
    rest.remove_prefix(first + 1);
    if (!RE2::FullMatch(ref.registry, *kHostPattern))
      return reference_error(text, "invalid reference format");
  }
  ref.repository = rest;
  if (!RE2::FullMatch(ref.repository, *kRepositoryPattern)) {
    if (std::any_of(rest.begin(), rest.end(), is_upper)) {
      return reference_error(
          text,
          fmt::format("invalid reference format: repository name ({}) must be lowercase", rest));
    }
    return reference_error(text, "invalid reference format");
  }
  if (normalize_reference(ref, "docker.io").repository.size() > kMaxName) {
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
