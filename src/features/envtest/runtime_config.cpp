#include "runtime_config.hpp"

#include "ineffective_flags.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/flag_types.hpp"

namespace skiff::envtest {
namespace {

using RuntimeConfig = std::map<std::string, bool, std::less<>>;

// The keys that apply to `r`, the most specific first.
std::vector<std::string> config_keys_of(const api::Resource& r) {
  const std::string version = fmt::format("{}/{}", r.group, r.version);
  return {fmt::format("{}/{}", version, r.plural), version, "api/ga", "api/all"};
}

// The server writes objects of these groups itself.
bool is_required_api(const api::Resource& r) {
  constexpr std::string_view kGroups[] = {"",
                                          "apiextensions.k8s.io",
                                          "apiregistration.k8s.io",
                                          "coordination.k8s.io",
                                          "discovery.k8s.io",
                                          "flowcontrol.apiserver.k8s.io",
                                          "rbac.authorization.k8s.io",
                                          "scheduling.k8s.io"};
  return std::ranges::count(kGroups, r.group) > 0 || r.is("networking.k8s.io", "servicecidrs") ||
         r.is("networking.k8s.io", "ipaddresses");
}

bool is_switched_off(const RuntimeConfig& config, const api::Resource& r) {
  for (const std::string& key : config_keys_of(r)) {
    if (const auto entry = config.find(key); entry != config.end()) return !entry->second;
  }
  return false;
}

Result<RuntimeConfig> parse_runtime_config(const std::vector<std::string>& entries) {
  RuntimeConfig out;
  for (std::string_view value : entries) {
    std::string key(trim(next_token(value, '=')));
    if (key == "v1" || key == "api/v1") key = "/v1";
    value = trim(value);
    if (!value.empty() && value != "true" && value != "false")
      return bad_request(fmt::format("--runtime-config {}: expected true or false", key));
    if (!key.empty()) out[key] = value != "false";
  }
  return out;
}

}  // namespace

Result<registry::Catalog::Filter> disabled_by_runtime_config(
    const std::vector<std::string>& entries) {
  SKIFF_TRY(const RuntimeConfig config, parse_runtime_config(entries));
  std::set<std::string> served, required;
  for (const api::Resource& r : api::resources()) {
    for (std::string& key : config_keys_of(r)) served.insert(std::move(key));
    if (is_required_api(r) && is_switched_off(config, r))
      required.insert(api::GroupVersion{std::string(r.group), std::string(r.version)}.to_string());
  }
  for (const std::string& version : required) warn_of_no_effect("disabling " + version);
  for (const auto& [key, enabled] : config) {
    if (enabled && (key == "api/all" || !served.contains(key)))
      warn_of_no_effect("enabling alpha and beta APIs by --runtime-config " + key);
  }
  return registry::Catalog::Filter([config](const api::Resource& r) {
    return r.group == "metrics.k8s.io" ||
           (!config.empty() && !is_required_api(r) && is_switched_off(config, r));
  });
}

}  // namespace skiff::envtest
