// Parses KubeSchedulerConfiguration.
#include "skiff/scheduler/configuration.hpp"

#include <algorithm>
#include <initializer_list>
#include <set>

#include "skiff/api/schedule.hpp"

namespace skiff::scheduler {
namespace {

using api::Value;
using Names = std::initializer_list<std::string_view>;

constexpr const char* kVersion = "kubescheduler.config.k8s.io/v1";

constexpr std::string_view kPoints[] = {"preEnqueue", "queueSort", "preFilter", "filter",
                                        "postFilter", "preScore",  "score",     "reserve",
                                        "permit",     "preBind",   "bind",      "postBind"};

const PluginRef kDefaults[] = {{"SchedulingGates"},
                               {"PrioritySort"},
                               {"NodeUnschedulable"},
                               {"NodeName"},
                               {"TaintToleration", 3},
                               {"NodeAffinity", 2},
                               {"NodePorts"},
                               {"NodeResourcesFit"},
                               {"VolumeRestrictions"},
                               {"NodeVolumeLimits"},
                               {"VolumeBinding"},
                               {"VolumeZone"},
                               {"PodTopologySpread", 2},
                               {"InterPodAffinity", 2},
                               {"DynamicResources", 2},
                               {"DefaultPreemption"},
                               {"NodeResourcesBalancedAllocation"},
                               {"ImageLocality"},
                               {"DefaultBinder"}};

Result<void> check_fields(const Value& document, const std::string& path, Names known) {
  if (!document.is_null() && !document.is_object())
    return bad_request(path + ": expected an object");
  for (const api::Member& m : document.members()) {
    if (std::ranges::find(known, std::string_view(m.name)) != known.end()) continue;
    const std::string field = (path.empty() ? "" : path + ".") + std::string(m.name);
    return bad_request("strict decoding error: unknown field \"" + field + "\"");
  }
  return {};
}

void remove(std::vector<PluginRef>& from, const Value& disabled) {
  for (const Value& item : disabled.items()) {
    const std::string& name = item["name"].as_string();
    std::erase_if(from, [&](const PluginRef& use) { return name == "*" || use.name == name; });
  }
}

std::vector<PluginRef> enabled(const Value& set) {
  std::vector<PluginRef> out;
  for (const Value& item : set["enabled"].items()) {
    out.push_back({item["name"].as_string(), std::max<std::int64_t>(1, item["weight"].as_int())});
  }
  return out;
}

// A plugin that is already enabled keeps its position and takes the new weight.
void merge(std::vector<PluginRef>& into, const std::vector<PluginRef>& more) {
  for (const PluginRef& use : more) {
    const auto at = std::ranges::find(into, use.name, &PluginRef::name);
    if (at == into.end()) {
      into.push_back(use);
    } else {
      *at = use;
    }
  }
}

Result<void> check_set(const Value& set, const std::string& path) {
  SKIFF_CHECK(check_fields(set, path, {"enabled", "disabled"}));
  for (const char* list : {"enabled", "disabled"}) {
    for (const Value& item : set[list].items()) {
      SKIFF_CHECK(check_fields(item, path + "." + list, {"name", "weight"}));
      if (item["name"].as_string().empty())
        return bad_request(path + "." + list + ": a plugin has no name");
    }
  }
  return {};
}

Result<void> read_plugins(const Value& plugins, const std::string& path, Profile& out) {
  for (const api::Member& m : plugins.members()) {
    const std::string point(m.name);
    if (point != "multiPoint" && std::ranges::find(kPoints, point) == std::end(kPoints)) {
      return bad_request("strict decoding error: unknown field \"" + path + "." + point + "\"");
    }
    SKIFF_CHECK(check_set(m.value, path + "." + point));
  }
  std::vector<PluginRef> multi_point(std::begin(kDefaults), std::end(kDefaults));
  remove(multi_point, plugins["multiPoint"]["disabled"]);
  merge(multi_point, enabled(plugins["multiPoint"]));
  for (const std::string_view point : kPoints) {
    std::vector<PluginRef> rest = multi_point;
    remove(rest, plugins[point]["disabled"]);
    // Plugins enabled explicitly for this extension point come first.
    std::vector<PluginRef> uses = enabled(plugins[point]);
    for (const PluginRef& use : rest) {
      if (std::ranges::find(uses, use.name, &PluginRef::name) == uses.end()) uses.push_back(use);
    }
    out.plugins.insert_or_assign(std::string(point), std::move(uses));
  }
  return {};
}

Result<std::int64_t> percentage(const Value& v, const std::string& path) {
  if (v.as_int() >= 0 && v.as_int() <= 100) return v.as_int();
  return bad_request(path + ".percentageOfNodesToScore: expected a number from 0 to 100");
}

Result<Profile> read_profile(const Value& v, const std::string& path,
                             std::int64_t default_percentage) {
  SKIFF_CHECK(check_fields(
      v, path, {"schedulerName", "percentageOfNodesToScore", "plugins", "pluginConfig"}));
  Profile out;
  out.scheduler_name = v["schedulerName"].as_string();
  out.percentage_of_nodes_to_score = default_percentage;
  if (v.has("percentageOfNodesToScore")) {
    SKIFF_TRY(out.percentage_of_nodes_to_score, percentage(v["percentageOfNodesToScore"], path));
  }
  SKIFF_CHECK(read_plugins(v["plugins"], path + ".plugins", out));
  for (const Value& config : v["pluginConfig"].items()) {
    SKIFF_CHECK(check_fields(config, path + ".pluginConfig", {"name", "args"}));
    const std::string& name = config["name"].as_string();
    if (!out.args.emplace(name, config["args"]).second) {
      return bad_request(path + ".pluginConfig: " + name + " is configured twice");
    }
  }
  return out;
}

Result<std::vector<Profile>> read_profiles(const Value& document) {
  SKIFF_TRY(const std::int64_t default_percentage,
            percentage(document["percentageOfNodesToScore"], ""));
  const auto profiles = document["profiles"].items();
  std::vector<Profile> out;
  if (profiles.empty()) {
    out.emplace_back();
    out.back().percentage_of_nodes_to_score = default_percentage;
    return out;
  }
  std::set<std::string> names;
  for (std::size_t i = 0; i < profiles.size(); ++i) {
    const std::string path = "profiles[" + std::to_string(i) + "]";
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

Result<std::string> read_pem(const Value& tls, const std::string& what,
                             const Configuration::ReadPem& read) {
  const std::string& data = tls[what + "Data"].as_string();
  const std::string& file = tls[what + "File"].as_string();
  if (data.empty() && file.empty()) return std::string();
  if (!read) return bad_request("extenders.tlsConfig: certificates cannot be read here");
  return read(data, data.empty() ? file : "");
}

Result<void> read_tls(const Value& tls, const Configuration::ReadPem& read, ExtenderOptions& out) {
  SKIFF_CHECK(check_fields(tls, "extenders.tlsConfig",
                           {"insecure", "serverName", "certFile", "keyFile", "caFile", "certData",
                            "keyData", "caData"}));
  out.insecure = tls["insecure"].as_bool();
  out.server_name = tls["serverName"].as_string();
  SKIFF_TRY(out.ca, read_pem(tls, "ca", read));
  SKIFF_TRY(out.certificate, read_pem(tls, "cert", read));
  SKIFF_TRY(out.key, read_pem(tls, "key", read));
  return {};
}

Result<ExtenderOptions> read_extender(const Value& v, const Configuration::ReadPem& read) {
  SKIFF_CHECK(check_fields(v, "extenders",
                           {"urlPrefix", "filterVerb", "preemptVerb", "prioritizeVerb", "weight",
                            "bindVerb", "enableHTTPS", "tlsConfig", "httpTimeout",
                            "nodeCacheCapable", "managedResources", "ignorable"}));
  ExtenderOptions out;
  out.url = v["urlPrefix"].as_string();
  while (out.url.ends_with('/')) out.url.pop_back();
  if (!out.url.starts_with("http://") && !out.url.starts_with("https://")) {
    return bad_request("extenders.urlPrefix: expected http://... or https://..., not \"" + out.url +
                       "\"");
  }
  out.filter_verb = v["filterVerb"].as_string();
  out.prioritize_verb = v["prioritizeVerb"].as_string();
  out.bind_verb = v["bindVerb"].as_string();
  out.weight = v["weight"].as_int(out.prioritize_verb.empty() ? 1 : 0);
  out.preempt_verb = v["preemptVerb"].as_string();
  if (!out.prioritize_verb.empty() && out.weight < 1) {
    return bad_request("extenders.weight: must have a positive weight applied to it");
  }
  if (!v["httpTimeout"].as_string().empty()) {
    SKIFF_TRY(out.timeout, api::parse_go_duration(v["httpTimeout"].as_string()));
  }
  out.node_cache_capable = v["nodeCacheCapable"].as_bool();
  out.ignorable = v["ignorable"].as_bool();
  out.tls = v["enableHTTPS"].as_bool() || out.url.starts_with("https://");
  SKIFF_CHECK(read_tls(v["tlsConfig"], read, out));
  for (const Value& managed : v["managedResources"].items()) {
    SKIFF_CHECK(
        check_fields(managed, "extenders.managedResources", {"name", "ignoredByScheduler"}));
    out.resources.push_back(managed["name"].as_string());
    if (managed["ignoredByScheduler"].as_bool()) {
      out.ignored_resources.push_back(managed["name"].as_string());
    }
  }
  return out;
}

}  // namespace

Profile::Profile() {
  for (const std::string_view point : kPoints) {
    plugins.emplace(point, std::vector<PluginRef>(std::begin(kDefaults), std::end(kDefaults)));
  }
}

bool Profile::uses(std::string_view point, std::string_view plugin) const {
  const auto at = plugins.find(point);
  return at != plugins.end() &&
         std::ranges::find(at->second, plugin, &PluginRef::name) != at->second.end();
}

Result<Configuration> Configuration::parse(const Value& document, const ReadPem& read) {
  if (document["apiVersion"].as_string() != kVersion ||
      document["kind"].as_string() != "KubeSchedulerConfiguration") {
    return bad_request(std::string("expected a KubeSchedulerConfiguration of ") + kVersion);
  }
  SKIFF_CHECK(check_fields(
      document, "",
      {"apiVersion", "kind", "parallelism", "leaderElection", "clientConnection", "enableProfiling",
       "enableContentionProfiling", "percentageOfNodesToScore", "podInitialBackoffSeconds",
       "podMaxBackoffSeconds", "profiles", "extenders", "delayCacheUntilActive"}));
  Configuration out;
  SKIFF_TRY(out.profiles, read_profiles(document));
  std::size_t binding_extenders = 0;
  for (const Value& extender : document["extenders"].items()) {
    SKIFF_TRY(ExtenderOptions options, read_extender(extender, read));
    if (!options.bind_verb.empty() && ++binding_extenders > 1) {
      return bad_request("extenders: only one can have a bindVerb");
    }
    out.extenders.push_back(std::move(options));
  }
  const std::int64_t first = document["podInitialBackoffSeconds"].as_int(1);
  const std::int64_t longest = document["podMaxBackoffSeconds"].as_int(10);
  if (first < 1) return bad_request("podInitialBackoffSeconds: must be greater than 0");
  if (longest < first)
    return bad_request("podMaxBackoffSeconds: must not be less than podInitialBackoffSeconds");
  out.initial_backoff = std::chrono::seconds(first);
  out.max_backoff = std::chrono::seconds(longest);
  return out;
}

}  // namespace skiff::scheduler
