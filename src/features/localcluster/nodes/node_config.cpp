#include "nodes/node_config.hpp"

#include <unistd.h>

#include <filesystem>

#include "cluster/image_cache.hpp"
#include "network/host_names.hpp"
#include "nodes/host_files.hpp"
#include "nodes/node_settings.hpp"
#include "skiff/api/config_formats.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/kubeletconfig.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/api/wellknown/local_addresses.hpp"
#include "skiff/api/wellknown/subordinate_ids.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/stored_formats.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/agent/options.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

using FlagSetting = cmdutil::Flags::Setting;

constexpr std::pair<const char*, const char*> kReservedFlags[] = {
    {"data-dir", "set SKIFF_CLUSTERS to choose the directory"},
    {"https-port", "use skiff up --port"},
    {"bind-address", "use skiff up --address"},
    {"node-name", "nodes are named node-1, node-2 and so on"},
    {"node-ip", "node addresses are assigned automatically"},
    {"server", "a local cluster has one server"},
    {"cluster-reset", "a local cluster has one server"},
    {"help", "see skiff server --help"}};

// Applies `convert` to each host path in the flag's value.
std::string convert_paths(const FlagSetting& flag,
                          const std::function<std::string(const std::string&)>& convert) {
  const bool is_path = flag.value_name.starts_with("FILE") || flag.value_name.starts_with("DIR");
  // CNI plugins install themselves into each node's own directories.
  if (!is_path || flag.name.starts_with("cni-")) return flag.value;
  if (flag.value == "-" || flag.value == "none") return flag.value;
  auto paths = split_nonempty<std::string>(flag.value, flag.value_name.ends_with("...") ? "," : "");
  for (std::string& path : paths) path = convert(path);
  return join(paths, ",");
}

std::string absolute_path(const std::string& path) {
  std::error_code ec;
  return std::filesystem::absolute(path, ec).lexically_normal();
}

// The user's KubeletConfiguration at `path`, if any, with the node's `own` fields and the defaults
// of a local cluster. Its disk is the user's, where a few percent are many gigabytes, and evicting
// pods would free little.
Result<api::Value> kubelet_configuration(const std::string& path, const api::Value& own) {
  api::Value out;
  if (!path.empty()) {
    SKIFF_TRY(auto given,
              annotate(api::read_config_file(path, api::kubelet_format()), "--kubelet-config"));
    if (!given.is_object()) return bad_request("--kubelet-config " + path + ": expected a mapping");
    out = std::move(given);
  }
  for (const auto& [name, value] : own.members()) out.set(name, value);
  const auto config = api::edit<api::kubeletconfigv1::KubeletConfiguration>(out);
  if (path.empty()) config.set_kind("KubeletConfiguration");
  if (!config.view().eviction_hard().is_set()) {
    config.eviction_hard().set("memory.available", "100Mi");
    config.eviction_hard().set("pid.available", "10%");
  }
  if (!config.view().has_image_gc_high_threshold_percent() &&
      !config.view().has_image_gc_low_threshold_percent()) {
    config.set_image_gc_high_threshold_percent(99).set_image_gc_low_threshold_percent(98);
  }
  return out;
}

// The host follows these paths, which a pod with a hostPath could replace.
Result<void> refuse_links(const std::string& node_directory) {
  for (const char* name : {"/images", "/root"}) {
    if (std::error_code ec; std::filesystem::is_symlink(node_directory + name, ec))
      return bad_request(node_directory + name + " is a symbolic link; remove it");
  }
  return {};
}

}  // namespace

Result<std::vector<std::string>> merge_server_flags(const std::vector<std::string>& stored,
                                                    const std::vector<std::string>& args) {
  std::map<std::string, std::string> merged;
  for (const auto* list : {&stored, &args}) {
    SKIFF_TRY(const auto flags, server::list_server_flags(*list));
    for (const FlagSetting& flag : flags) merged[flag.name] = convert_paths(flag, absolute_path);
  }
  merged.erase("config");
  for (const auto& [name, remedy] : kReservedFlags) {
    if (!merged.contains(name)) continue;
    return bad_request("--" + std::string(name) + " cannot be set for a local cluster; " + remedy);
  }
  std::vector<std::string> out;
  for (const auto& [name, value] : merged) out.push_back("--" + name + "=" + value);
  return out;
}

Result<void> check_server_flags(const std::vector<std::string>& flags) {
  SKIFF_TRY(const auto options, server::parse_server_options(flags));
  if (options.node.disabled("kubelet")) {
    return bad_request("--disable kubelet cannot be set for a local cluster; use skiff server");
  }
  const std::string manifests = server::server_flag_value(options, "manifests");
  for (const std::string& directory : split_nonempty<std::string>(manifests, ",")) {
    std::error_code ec;
    if (std::filesystem::is_directory(directory, ec)) continue;
    return bad_request("--manifests " + directory + ": expected a directory");
  }
  return {};
}

Result<std::vector<FlagPath>> paths_in_server_flags(const std::vector<std::string>& flags) {
  SKIFF_TRY(const auto settings, server::list_server_flags(flags));
  std::vector<FlagPath> out;
  for (const FlagSetting& flag : settings) {
    convert_paths(flag, [&](const std::string& path) {
      out.push_back({flag.name, path});
      return path;
    });
  }
  return out;
}

Result<std::string> write_node_config(const LocalCluster& cluster,
                                      const LocalClusterSettings& settings, int number,
                                      const runtime::LocalNodeSettings& images, HostAccess access) {
  SKIFF_TRY(const auto flags, server::list_server_flags(settings.server_flags));
  SKIFF_TRY(const auto options, server::parse_server_options(settings.server_flags));
  api::Value config = api::Value::object();
  const bool is_agent = number > settings.servers();
  for (const FlagSetting& flag : flags) {
    if (flag.name == "registries") continue;  // the supervisor pulls
    // An agent's --token is its join token.
    if (is_agent && (!agent::is_agent_flag(flag.name) || flag.name.starts_with("token"))) continue;
    std::string value = convert_paths(flag, path_on_node);
    if (is_agent && flag.name == "disable") {
      std::vector<std::string> components = options.node.disable;  // with aliases resolved
      std::erase_if(components, [](const std::string& c) { return !agent::is_agent_component(c); });
      value = join(components, ",");
    }
    config.set(flag.name, value);
  }
  SKIFF_CHECK(add_node_settings(config, cluster, settings, number));
  auto labels = split_nonempty<std::string>(config["node-label"].as_string(), ",");
  labels.push_back(std::string(wellknown::kLocalCluster) + "=" + cluster.name());
  labels.push_back(std::string(wellknown::kForwardedFrom) + "=" +
                   (settings.address == "0.0.0.0" ? "127.0.0.1" : settings.address));
  labels.push_back(fmt::format("{}={}", wellknown::kRootless, ::geteuid() != 0));
  const std::string loopback = wellknown::loopback_form(cluster_network().machine(1)).to_string();
  labels.push_back(fmt::format("{}={}", wellknown::kLoopbackAddress,
                               access == HostAccess::loopback ? loopback : ""));
  if (const IdMappings mappings = find_id_mappings(); mappings.rootless)
    labels.push_back(fmt::format("{}={}", wellknown::kSubordinateIds, mappings.count > 0));
  config.set("node-label", join(labels, ","));
  std::vector<std::string> addresses;
  for (const ClusterNetwork& network : node_networks())
    addresses.push_back(network.machine(number).to_string());
  if (bridge_networks().back().v6) config.set("node-ip", join(addresses, ","));
  if (!is_agent) {
    std::vector<std::string> names = api_server_names(settings);
    names.insert(names.end(), options.certificates.tls_san.begin(),
                 options.certificates.tls_san.end());
    config.set("tls-san", join(names, ","));
  }
  const std::string directory = cluster.file(node_name(number));
  SKIFF_CHECK(refuse_links(directory));
  SKIFF_TRY(api::Value kubelet,
            kubelet_configuration(options.worker.kubelet_config, settings.of_node(number).kubelet));
  if (!settings.conventions.provider_prefix.empty() && !kubelet.has("providerID"))
    kubelet.set("providerID", settings.conventions.provider_prefix + settings.name_of_node(number));
  for (const auto& [resource, amount] : size_of_node(settings, number)) {
    kubelet.member("skiff.io/capacity").set(resource, amount.to_string());
  }
  if (settings.image_cache) SKIFF_CHECK(image_cache_of(cluster).hold());  // creates it
  SKIFF_TRY(const auto shared, shared_paths_of(cluster, settings, number));
  kubelet.set(kubelet::kSharedPathsField, api::encode_record(shared));
  SKIFF_CHECK(files::write_private(directory + "/kubelet-config.json", api::to_json(kubelet)));
  config.set("kubelet-config", directory + "/kubelet-config.json");
  SKIFF_CHECK(files::write_private(directory + "/config.json", api::to_json(config)));
  SKIFF_CHECK(
      files::write_private(directory + "/images/local-node.json",
                           formats::kImageStoreSettings.with_version(api::record_json(images))));
  return directory + "/config.json";
}

NodeSize size_of_node(const LocalClusterSettings& settings, std::int64_t number) {
  NodeSize out;
  for (const std::int64_t node : {std::int64_t{0}, number}) {
    for (const NodeResource& entry : settings.node_sizes) {
      if (entry.node == node) out[entry.name] = entry.amount;
    }
  }
  return out;
}

sys::CgroupLimits node_limits(const NodeSize& size, const sys::CgroupLayout& layout) {
  sys::CgroupLimits out;
  if (size.contains("memory") && layout.has("memory")) {
    out.memory_bytes = size.at("memory").value();
  }
  // cgroups v1 would refuse a container whose limit is above the node's.
  if (size.contains("cpu") && layout.has("cpu") && layout.unified()) {
    const std::int64_t millicores = size.at("cpu").milli_value();
    out.cpu_quota_us = millicores * static_cast<std::int64_t>(out.cpu_period_us) / 1000;
  }
  return out;
}

using api::Value;

Task<Result<void>> apply_labels(client::HttpClient* client, std::vector<NodeLabel> before,
                                LocalClusterSettings after) {
  std::map<std::int64_t, Value> changes;  // by node; null removes a label
  for (const auto* labels : {&before, &after.labels}) {
    for (const NodeLabel& label : *labels) {
      if (label.node > after.nodes) continue;
      changes[label.node].set(label.key, labels == &before ? Value() : Value(label.value));
    }
  }
  for (const auto& [node, labels] : changes) {
    api::Document<api::corev1::Node> patch;
    patch.edit().metadata().set_labels(api::MapView<std::string>(labels));
    const client::Ref ref = client::resources::kNodes.at("", after.name_of_node(node));
    const auto patched = co_await client->patch(ref, api::PatchType::merge, patch.json());
    if (!patched) co_return annotate(patched.error(), "--labels");
  }
  co_return Result<void>();
}

Task<void> restore_labels(Env env, LocalCluster cluster, client::HttpClient* client,
                          std::string node) {
  for (Backoff backoff(1s, 1min);; co_await env.clock->sleep_for(backoff.next())) {
    Result<LocalClusterSettings> settings = cluster.settings();
    if (!settings) continue;
    std::erase_if(settings->labels,
                  [&](const auto& label) { return settings->name_of_node(label.node) != node; });
    const Result<void> applied = co_await apply_labels(client, {}, std::move(*settings));
    if (applied || applied.error().code == Code::not_found) co_return;
    log::warn("up", "failed to label a node", {{"node", node}, {"error", applied.error()}});
  }
}

}  // namespace skiff::localcluster
