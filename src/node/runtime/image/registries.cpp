// Parses registries.yaml (k3s and RKE2 format): private registry mirrors, credentials and
// certificates.
#include <re2/re2.h>

#include "image/registry.hpp"
#include "skiff/api/value.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {
namespace {

using api::Value;

Error registries_error(const std::string& what) { return {Code::invalid, "registries: " + what}; }

// Converts the group references "$1" and "${1}" to RE2's syntax.
std::string re2_replacement(std::string replacement) {
  RE2::GlobalReplace(&replacement, R"(\$(?:(\d)|\{(\d)\}))", R"(\\\1\2)");
  return replacement;
}

Result<Mirror> read_mirror(std::string url, const Value& rewrites) {
  if (!url.empty() && url.find("://") == std::string::npos) {
    const auto parsed = http::Url::parse("https://" + url);
    const bool plain = parsed && parsed->port != 443 && is_loopback_registry(parsed->authority());
    url = (plain ? "http://" : "https://") + url;
  }
  if (!url.starts_with("http://") && !url.starts_with("https://")) {
    return registries_error("endpoint \"" + url + "\": expected http://HOST or https://HOST");
  }
  while (url.ends_with('/')) url.pop_back();
  if (url.ends_with("/v2")) url.resize(url.size() - 3);
  Mirror out;
  out.url = std::move(url);
  for (const api::Member& m : rewrites.members()) {
    const std::string pattern(m.name);
    const RE2 expression(pattern, RE2::Quiet);
    if (!expression.ok()) {
      return registries_error("rewrite \"" + pattern + "\" is not a valid regular expression");
    }
    const std::string replacement = re2_replacement(m.value.as_string());
    std::string cause = "only $0 to $9 are supported";
    if (replacement.find('$') != std::string::npos ||
        !expression.CheckRewriteString(replacement, &cause)) {
      return registries_error("rewrite \"" + pattern + "\" has an invalid replacement: " + cause);
    }
    out.rewrites.emplace_back(pattern, m.value.as_string());
  }
  return out;
}

// A misspelled key would otherwise leave a mirror or credentials unused without any sign.
Result<void> check_keys(const Value& object, const std::string& where,
                        std::initializer_list<std::string_view> known) {
  if (!object.is_object() && !object.is_null())
    return registries_error(where + ": expected a mapping");
  for (const api::Member& m : object.members()) {
    if (std::ranges::find(known, std::string_view(m.name)) != known.end()) continue;
    return registries_error(where + ": unsupported key \"" + std::string(m.name) + "\"");
  }
  return {};
}

Result<void> read_config(const std::string& name, const Value& config, ImageOptions& options) {
  const std::string where = "configs." + name;
  const Value& tls = config["tls"];
  SKIFF_CHECK(check_keys(config, where, {"auth", "tls"}));
  SKIFF_CHECK(check_keys(tls, where + ".tls",
                         {"insecure_skip_verify", "ca_file", "cert_file", "key_file"}));
  SKIFF_CHECK(check_keys(config["auth"], where + ".auth",
                         {"username", "password", "auth", "identity_token", "identitytoken"}));
  RegistrySettings& settings = options.registries[canonical_registry(name)];
  settings.skip_tls_verify = tls["insecure_skip_verify"].as_bool();
  settings.ca_file = tls["ca_file"].as_string();
  settings.cert_file = tls["cert_file"].as_string();
  settings.key_file = tls["key_file"].as_string();
  if (!config["auth"].is_object()) return {};
  if (name == "*")
    return registries_error(where + ".auth would be sent to every registry; name the host");
  Value auth = Value::object();
  for (const auto& [key, value] : config["auth"].members()) {
    if (!value.is_string())
      return registries_error(where + ".auth." + std::string(key) + ": quote the value");
    auth.set(key == "identity_token" ? "identitytoken" : std::string(key), value);
  }
  Value auths = Value::object();
  auths.set(name, std::move(auth));
  return options.keyring.add_docker_cfg(api::to_json(auths));
}

}  // namespace

std::string Mirror::repository(const std::string& original) const {
  for (const auto& [pattern, to] : rewrites) {
    std::string rewritten = original;
    if (RE2::Replace(&rewritten, RE2(pattern, RE2::Quiet), re2_replacement(to))) return rewritten;
  }
  return original;
}

Result<void> read_registries(std::string_view yaml, ImageOptions& options) {
  auto document = api::parse_yaml(yaml);
  if (!document) return registries_error(document.error().message);
  SKIFF_CHECK(check_keys(*document, "the top level", {"mirrors", "configs"}));
  for (const api::Member& m : (*document)["mirrors"].members()) {
    const std::string where = "mirrors." + std::string(m.name);
    SKIFF_CHECK(check_keys(m.value, where, {"endpoint", "rewrite"}));
    if (m.value["endpoint"].is_string())
      return registries_error(where + ".endpoint: expected a list");
    std::vector<Mirror>& mirrors = options.mirrors[canonical_registry(m.name)];  // even if empty
    for (const Value& endpoint : m.value["endpoint"].items()) {
      SKIFF_TRY(Mirror mirror, read_mirror(endpoint.as_string(), m.value["rewrite"]));
      mirrors.push_back(std::move(mirror));
    }
  }
  for (const api::Member& m : (*document)["configs"].members()) {
    SKIFF_CHECK(read_config(std::string(m.name), m.value, options));
  }
  return {};
}

}  // namespace skiff::runtime
