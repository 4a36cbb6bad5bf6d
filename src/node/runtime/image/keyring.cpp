// Parses imagePullSecrets: private registry credentials in Docker's configuration formats.
#include <fmt/format.h>
#include <fnmatch.h>

#include <algorithm>

#include "image/digest.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {
namespace {

// Keys are hosts, with or without a scheme, a path, or the old "/v1/" and "/v2/" prefixes.
std::string registry_key(std::string_view key) {
  for (const std::string_view scheme : {"https://", "http://"}) {
    if (key.starts_with(scheme)) key.remove_prefix(scheme.size());
  }
  while (key.ends_with('/')) key.remove_suffix(1);
  const auto slash = std::min(key.find('/'), key.size());
  std::string_view path = key.substr(slash);
  const std::string_view first = path.substr(0, path.find('/', 1));
  if (first == "/v1" || first == "/v2") path.remove_prefix(first.size());
  return canonical_registry(key.substr(0, slash)).append(path);
}

Result<RegistryAuth> auth_of(const api::Value& entry) {
  // Upstream's decoders ignore the case of names, and the line breaks that `base64` writes.
  std::map<std::string, std::string> fields;
  for (const auto& [name, value] : entry.members())
    fields[lower(std::string(name))] = value.as_string();
  RegistryAuth auth{fields["username"], fields["password"], fields["identitytoken"]};
  std::string encoded(trim(fields["auth"]));
  std::erase_if(encoded, [](char c) { return c == '\n' || c == '\r'; });
  if (encoded.empty()) return auth;
  while (encoded.size() % 4 != 0) encoded += '=';  // some tools leave the padding out
  SKIFF_TRY(auto text, base64_decode(encoded));
  const auto colon = text.find(':');
  if (colon == std::string::npos) return Error{Code::invalid, "has no colon"};
  auth.username = text.substr(0, colon);
  auth.password = text.substr(colon + 1);
  return auth;
}

}  // namespace

bool image_matches(std::string_view pattern, std::string_view name) {
  const auto cut = [](std::string_view& text, std::string_view ends) {
    const std::size_t end = std::min(text.find_first_of(ends), text.size());
    const std::string part(text.substr(0, end));
    text.remove_prefix(end);
    return part;
  };
  for (;;) {
    const std::string wanted = cut(pattern, ".:/");
    const std::string given = cut(name, ".:/");
    if (::fnmatch(wanted.c_str(), given.c_str(), 0) != 0) return false;
    if (!pattern.starts_with('.') || !name.starts_with('.')) break;
    pattern.remove_prefix(1);
    name.remove_prefix(1);
  }
  return cut(pattern, "/") == cut(name, "/") && name.starts_with(pattern);
}

Result<void> Keyring::add_docker_config_json(std::string_view json, const std::string& owner) {
  SKIFF_TRY(const auto document, api::parse_json(json));
  return add_docker_cfg(api::to_json(document["auths"]), owner);
}

Result<void> Keyring::add_docker_cfg(std::string_view json, const std::string& owner) {
  SKIFF_TRY(const auto document, api::parse_json(json));
  if (!document.is_object() && !document.is_null()) {
    return Error{Code::invalid, "the pull secret's credentials must be an object"};
  }
  for (const auto& member : document.members()) {
    auto auth = auth_of(member.value);
    if (!auth) {
      // The secret's text must not reach a log.
      return Error{Code::invalid, fmt::format("the pull secret's \"auth\" for {} {}", member.name,
                                              auth.error().message)};
    }
    auth->owner = owner;
    add(registry_key(member.name), std::move(*auth));
  }
  return {};
}

void Keyring::add(std::string registry, RegistryAuth auth) {
  entries_.emplace(std::move(registry), std::move(auth));
}

void Keyring::add(const Keyring& others) {
  entries_.insert(others.entries_.begin(), others.entries_.end());
}

std::vector<RegistryAuth> Keyring::find(const ImageReference& ref) const {
  const std::string name = ref.name();
  std::vector<std::pair<std::size_t, RegistryAuth>> found;
  for (const auto& [key, auth] : entries_) {
    if (image_matches(key, name)) found.emplace_back(key.size(), auth);
  }
  std::stable_sort(found.begin(), found.end(),
                   [](const auto& a, const auto& b) { return a.first > b.first; });
  std::vector<RegistryAuth> auths;
  for (auto& [length, auth] : found) auths.push_back(std::move(auth));
  return auths;
}

std::string Keyring::fingerprint() const {
  Sha256 hash;
  for (const auto& [key, auth] : entries_) {
    for (const std::string* part :
         {&key, &auth.username, &auth.password, &auth.identity_token, &auth.owner}) {
      hash.update(*part);
      hash.update(std::string_view("\0", 1));
    }
  }
  return hash.finish();
}

}  // namespace skiff::runtime
