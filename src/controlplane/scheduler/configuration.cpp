// Parses KubeSchedulerConfiguration.
#include "skiff/controlplane/scheduler/configuration.hpp"

#include <algorithm>
#include <set>

#include "plugins/plugins.hpp"
#include "skiff/api/config_formats.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/views/kubescheduler.hpp"

namespace skiff::scheduler {
namespace {

namespace kubeschedulerv1 = api::kubeschedulerv1;
using api::Value;

constexpr const char* kVersion = "kubescheduler.config.k8s.io/v1";

constexpr std::string_view kMultiPoint = "multiPoint";
constexpr std::string_view kExtensionPoints[] = {
    "preEnqueue", "queueSort", "preFilter", "filter",  "postFilter", "preScore",
    "score",      "reserve",   "permit",    "preBind", "bind",       "postBind"};

void remove(std::vector<PluginRef>& from, api::ListView<kubeschedulerv1::Plugin> disabled) {
  for (const auto item : disabled) {
    const auto& name = item.name();
    std::erase_if(from, [&](const PluginRef& ref) { return name == "*" || ref.name == name; });
  }
}

std::vector<PluginRef> enabled(kubeschedulerv1::PluginSet set) {
  std::vector<PluginRef> out;
  for (const auto item : set.enabled()) {
    out.push_back({item.name(), std::max<std::int64_t>(1, item.weight())});
  }
  return out;
}

// A plugin that is already enabled keeps its position and takes the new weight.
void merge(std::vector<PluginRef>& into, const std::vector<PluginRef>& more) {
  for (const PluginRef& ref : more) {
    const auto at = std::ranges::find(into, ref.name, &PluginRef::name);
    if (at == into.end()) {
      into.push_back(ref);
    } else {
      *at = ref;
    }
  }
}

Result<void> check_set(kubeschedulerv1::PluginSet set, const std::string& path) {
  for (const auto& [list, items] :
       {std::make_pair("enabled", set.enabled()), std::make_pair("disabled", set.disabled())}) {
    for (const auto item : items) {
      if (item.name().empty()) return bad_request(path + "." + list + ": a plugin has no name");
    }
  }
  return {};
}

Result<void> read_plugins(api::MapView<kubeschedulerv1::PluginSet> plugins, const std::string& path,
                          Profile& out) {
  for (const api::Member& m : plugins.members()) {
    const std::string point(m.name);
    SKIFF_CHECK(check_set(kubeschedulerv1::PluginSet(m.value), path + "." + point));
  }
  std::vector<PluginRef> multi_point = scheduler::plugins::defaults();
  remove(multi_point, plugins[kMultiPoint].disabled());
  merge(multi_point, enabled(plugins[kMultiPoint]));
  for (const std::string_view point : kExtensionPoints) {
    std::vector<PluginRef> rest = multi_point;
    remove(rest, plugins[point].disabled());
    // Plugins enabled explicitly for this extension point come first.
    std::vector<PluginRef> refs = enabled(plugins[point]);
    for (const PluginRef& ref : rest) {
      if (std::ranges::find(refs, ref.name, &PluginRef::name) == refs.end()) refs.push_back(ref);
    }
    out.plugins.insert_or_assign(std::string(point), std::move(refs));
  }
  return {};
}

Result<std::int64_t> percentage(std::int64_t value, const std::string& path) {
  if (value >= 0 && value <= 100) return value;
  return bad_request(path + ".percentageOfNodesToScore: expected a number from 0 to 100");
}

Result<Profile> read_profile(kubeschedulerv1::KubeSchedulerProfile v, const std::string& path,
                             std::int64_t default_percentage) {
  Profile out;
  out.scheduler_name = v.scheduler_name();
  out.percentage_of_nodes_to_score = default_percentage;
  if (v.has_percentage_of_nodes_to_score()) {
    SKIFF_TRY(out.percentage_of_nodes_to_score, percentage(v.percentage_of_nodes_to_score(), path));
  }
  SKIFF_CHECK(read_plugins(v.plugins(), path + ".plugins", out));
  for (const auto config : v.plugin_config()) {
    const auto& name = config.name();
    if (!out.args.emplace(name, config.args()).second) {
      return bad_request(path + ".pluginConfig: " + name + " is configured twice");
    }
  }
  return out;
}

Result<std::vector<Profile>> read_profiles(kubeschedulerv1::KubeSchedulerConfiguration document) {
  SKIFF_TRY(const std::int64_t default_percentage,
            percentage(document.percentage_of_nodes_to_score(), ""));
  const auto profiles = document.profiles();
  std::vector<Profile> out;
  if (profiles.empty()) {
    out.emplace_back();
    out.back().percentage_of_nodes_to_score = default_percentage;
    return out;
  }
  std::set<std::string> names;
  for (std::size_t i = 0; i < profiles.size(); ++i) {
    const std::string path = fmt::format("profiles[{}]", i);
    SKIFF_TRY(Profile profile, read_profile(profiles[i], path, default_percentage));
    if (profile.scheduler_name.empty() && profiles.size() == 1) {
      profile.scheduler_name = "default-scheduler";
    }
    if (!names.insert(profile.scheduler_name).second || profile.scheduler_name.empty()) {
      return bad_request(path + ".schedulerName: must be set and unique");
    }
    out.push_back(std::move(profile));
  }
  return out;
}

Result<std::string> read_pem(const std::string& data, const std::string& file,
                             const Configuration::ReadPem& read) {
  if (data.empty() && file.empty()) return std::string();
  if (!read) return bad_request("extenders.tlsConfig: certificates cannot be read here");
  return read(data, data.empty() ? file : "");
}

Result<void> read_tls(kubeschedulerv1::ExtenderTLSConfig tls, const Configuration::ReadPem& read,
                      ExtenderOptions& out) {
  out.insecure = tls.insecure();
  out.server_name = tls.server_name();
  SKIFF_TRY(out.ca, read_pem(tls.ca_data(), tls.ca_file(), read));
  SKIFF_TRY(out.certificate, read_pem(tls.cert_data(), tls.cert_file(), read));
  SKIFF_TRY(out.key, read_pem(tls.key_data(), tls.key_file(), read));
  return {};
}

Result<ExtenderOptions> read_extender(kubeschedulerv1::Extender v,
                                      const Configuration::ReadPem& read) {
  ExtenderOptions out;
  out.url = v.url_prefix();
  while (out.url.ends_with('/')) out.url.pop_back();
  if (!out.url.starts_with("http://") && !out.url.starts_with("https://")) {
    return bad_request("extenders.urlPrefix: expected http://... or https://..., not \"" + out.url +
                       "\"");
  }
  out.filter_verb = v.filter_verb();
  out.prioritize_verb = v.prioritize_verb();
  out.bind_verb = v.bind_verb();
  out.weight = !v.has_weight() && out.prioritize_verb.empty() ? 1 : v.weight();
  out.preempt_verb = v.preempt_verb();
  if (!out.prioritize_verb.empty() && out.weight < 1) {
    return bad_request("extenders.weight: must have a positive weight applied to it");
  }
  if (!v.http_timeout().empty()) {
    SKIFF_TRY(out.timeout, api::parse_go_duration(v.http_timeout()));
  }
  out.node_cache_capable = v.node_cache_capable();
  out.ignorable = v.ignorable();
  SKIFF_CHECK(read_tls(v.tls_config(), read, out));
  for (const auto managed : v.managed_resources()) {
    out.managed_resources.push_back(managed.name());
    if (managed.ignored_by_scheduler()) {
      out.ignored_resources.push_back(managed.name());
    }
  }
  return out;
}

}  // namespace

Profile::Profile() {
  for (const std::string_view point : kExtensionPoints) {
    plugins.emplace(point, scheduler::plugins::defaults());
  }
}

bool Profile::uses(std::string_view point, std::string_view plugin) const {
  const auto at = plugins.find(point);
  return at != plugins.end() &&
         std::ranges::find(at->second, plugin, &PluginRef::name) != at->second.end();
}

Result<Configuration> Configuration::parse(const Value& json, const ReadPem& read) {
  const kubeschedulerv1::KubeSchedulerConfiguration document(json);
  if (document.api_version() != kVersion || document.kind() != "KubeSchedulerConfiguration") {
    return bad_request(std::string("expected a KubeSchedulerConfiguration of ") + kVersion);
  }
  // A program that embeds the scheduler passes a document that comes from no file.
  SKIFF_CHECK(api::decode_config(api::to_json(json), api::scheduler_format()));
  Configuration out;
  SKIFF_TRY(out.profiles, read_profiles(document));
  std::size_t binding_extenders = 0;
  for (const auto extender : document.extenders()) {
    SKIFF_TRY(ExtenderOptions options, read_extender(extender, read));
    if (!options.bind_verb.empty() && ++binding_extenders > 1) {
      return bad_request("extenders: only one can have a bindVerb");
    }
    out.extenders.push_back(std::move(options));
  }
  const std::int64_t initial_backoff_seconds =
      document.has_pod_initial_backoff_seconds() ? document.pod_initial_backoff_seconds() : 1;
  const std::int64_t max_backoff_seconds =
      document.has_pod_max_backoff_seconds() ? document.pod_max_backoff_seconds() : 10;
  if (initial_backoff_seconds < 1)
    return bad_request("podInitialBackoffSeconds: must be greater than 0");
  if (max_backoff_seconds < initial_backoff_seconds)
    return bad_request("podMaxBackoffSeconds: must not be less than podInitialBackoffSeconds");
  out.initial_backoff = std::chrono::seconds(initial_backoff_seconds);
  out.max_backoff = std::chrono::seconds(max_backoff_seconds);
  return out;
}

}  // namespace skiff::scheduler
