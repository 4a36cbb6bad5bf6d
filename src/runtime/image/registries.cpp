// Parses registries.yaml (k3s and RKE2 format): private registry mirrors, credentials and
// certificates.
#include <re2/re2.h>

#include "skiff/api/value.hpp"
#include "skiff/runtime/image_names.hpp"

namespace skiff::runtime {
namespace {

using api::Value;

Error bad(const std::string& what) { return {Code::invalid, "registries: " + what}; }

// Converts the group references "$1" and "${1}" to RE2's syntax.
std::string re2_replacement(std::string replacement) {
  RE2::GlobalReplace(&replacement, R"(\$(?:(\d)|\{(\d)\}))", R"(\\\1\2)");
  return replacement;
}

Result<Mirror> read_mirror(std::string url, const Value& rewrites) {
  if (!url.starts_with("http://") && !url.starts_with("https://")) {
    return bad("endpoint \"" + url + "\": expected http://HOST or https://HOST");
  }
  while (url.ends_with('/')) url.pop_back();
  if (url.ends_with("/v2")) url.resize(url.size() - 3);
  Mirror out;
  out.url = std::move(url);
  for (const api::Member& m : rewrites.members()) {
    const std::string pattern(m.name);
    const RE2 expression(pattern, RE2::Quiet);
    if (!expression.ok()) {
      return bad("rewrite \"" + pattern + "\" is not a valid regular expression");
    }
    const std::string replacement = re2_replacement(m.value.as_string());
    std::string cause = "only $0 to $9 are supported";
    if (replacement.find('$') != std::string::npos ||
        !expression.CheckRewriteString(replacement, &cause)) {
      return bad("rewrite \"" + pattern + "\" has an invalid replacement: " + cause);
    }
    out.rewrites.emplace_back(pattern, m.value.as_string());
  }
  return out;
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
  if (!document) return bad(document.error().message);
  for (const api::Member& m : (*document)["mirrors"].members()) {
    for (const Value& endpoint : m.value["endpoint"].items()) {
      SKIFF_TRY(Mirror mirror, read_mirror(endpoint.as_string(), m.value["rewrite"]));
      options.mirrors[canonical_registry(m.name)].push_back(std::move(mirror));
    }
  }
  for (const api::Member& m : (*document)["configs"].members()) {
    RegistrySettings& settings = options.registries[canonical_registry(m.name)];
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
