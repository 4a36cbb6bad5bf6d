// Parses registries.yaml (k3s and RKE2 format): private registry mirrors, credentials and
// certificates.
#include <re2/re2.h>

#include "image/registry.hpp"
#include "skiff/api/config_file.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {
namespace {

using api::Value;

// `auths` is the older form of configs.NAME.auth. containerd spells `identitytoken`.
constexpr std::string_view kRegistriesShape = R"(
mirrors:
  $each: {endpoint: [text], rewrite: {$each: text}}
configs:
  $each:
    auth: &auth
      {username: text, password: text, auth: text, identity_token: text, identitytoken: text}
    tls: {ca_file: text, cert_file: text, key_file: text, insecure_skip_verify: bool}
auths: {$each: *auth}
)";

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

Result<void> read_auth(const std::string& name, const Value& given, ImageOptions& options) {
  if (given.empty()) return {};
  if (name == "*")
    return registries_error("the auth of \"*\" would be sent to every registry; name the host");
  Value auth = Value::object();
  for (const auto& [key, value] : given.members())
    auth.set(key == "identity_token" ? "identitytoken" : std::string(key), value);
  Value auths = Value::object();
  auths.set(name, std::move(auth));
  return options.keyring.add_docker_cfg(api::to_json(auths));
}

Result<void> read_config(const std::string& name, const Value& config, ImageOptions& options) {
  const Value& tls = config["tls"];
  RegistrySettings& settings = options.registries[canonical_registry(name)];
  settings.skip_tls_verify = tls["insecure_skip_verify"].as_bool();
  settings.ca_file = tls["ca_file"].as_string();
  settings.cert_file = tls["cert_file"].as_string();
  settings.key_file = tls["key_file"].as_string();
  return read_auth(name, config["auth"], options);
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
  const auto decoded = api::decode_config(yaml, api::ConfigFormat::parse(kRegistriesShape));
  if (!decoded) return Error{Code::invalid, decoded.error().message};
  const Value& document = decoded->document;
  for (const api::Member& m : document["mirrors"].members()) {
    std::vector<Mirror>& mirrors = options.mirrors[canonical_registry(m.name)];  // even if empty
    for (const Value& endpoint : m.value["endpoint"].items()) {
      SKIFF_TRY(Mirror mirror, read_mirror(endpoint.as_string(), m.value["rewrite"]));
      mirrors.push_back(std::move(mirror));
    }
  }
  for (const api::Member& m : document["configs"].members()) {
    SKIFF_CHECK(read_config(std::string(m.name), m.value, options));
  }
  for (const auto& [name, auth] : document["auths"].members()) {
    if (!document["configs"][name].has("auth")) SKIFF_CHECK(read_auth(name, auth, options));
  }
  return {};
}

}  // namespace skiff::runtime
