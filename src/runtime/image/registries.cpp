// Parses registries.yaml (k3s and RKE2 format): private registry mirrors, credentials and
// certificates.
#include <regex>

#include "skiff/api/value.hpp"
#include "skiff/runtime/images.hpp"

namespace skiff::runtime {
namespace {

using api::Value;

Error bad(const std::string& what) { return {Code::invalid, "registries: " + what}; }

Result<Mirror> read_mirror(std::string url, const Value& rewrites) {
  if (!url.starts_with("http://") && !url.starts_with("https://")) {
    return bad("endpoint \"" + url + "\": want http://HOST or https://HOST");
  }
  while (url.ends_with('/')) url.pop_back();
  if (url.ends_with("/v2")) url.resize(url.size() - 3);
  Mirror out;
  out.url = std::move(url);
  for (const api::Member& m : rewrites.members()) {
    const std::string pattern(m.name);
    try {
      (void)std::regex(pattern);
    } catch (const std::regex_error&) {
      return bad("rewrite \"" + pattern + "\" is no regular expression");
    }
    out.rewrites.emplace_back(pattern, m.value.as_string());
  }
  return out;
}

}  // namespace

std::string Mirror::repository(const std::string& original) const {
  for (const auto& [pattern, to] : rewrites) {
    const std::regex expression(pattern);
    if (std::regex_search(original, expression)) {
      return std::regex_replace(original, expression, to, std::regex_constants::format_first_only);
    }
  }
  return original;
}

Result<void> read_registries(std::string_view yaml, ImageOptions& options) {
  auto document = api::parse_yaml(yaml);
  if (!document) return bad(document.error().message);
  for (const api::Member& m : (*document)["mirrors"].members()) {
    for (const Value& endpoint : m.value["endpoint"].items()) {
      SKIFF_TRY(Mirror mirror, read_mirror(endpoint.as_string(), m.value["rewrite"]));
      options.mirrors[std::string(m.name)].push_back(std::move(mirror));
    }
  }
  for (const api::Member& m : (*document)["configs"].members()) {
    RegistrySettings& settings = options.registries[std::string(m.name)];
    const Value& tls = m.value["tls"];
    settings.skip_tls_verify = tls["insecure_skip_verify"].as_bool();
    settings.ca_file = tls["ca_file"].as_string();
    settings.cert_file = tls["cert_file"].as_string();
    settings.key_file = tls["key_file"].as_string();
    if (!m.value["auth"].is_object()) continue;
    Value auths = Value::object();
    auths.set(m.name, m.value["auth"]);
    SKIFF_CHECK(options.keyring.add_docker_cfg(api::to_json(auths)));
  }
  return {};
}

}  // namespace skiff::runtime
