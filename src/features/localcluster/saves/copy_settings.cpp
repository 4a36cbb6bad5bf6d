#include "saves/copy_settings.hpp"

#include <algorithm>
#include <set>

namespace skiff::localcluster {
namespace {

using Settings = LocalClusterSettings;

// clang-format off
constexpr std::string_view kFlagsOfOneCluster[] = {
    "--agent-token", "--agent-token-file", "--audit-log-path", "--ingress-log", "--snapshot-dir",
    "--snapshot-s3", "--token", "--token-file", "--write-kubeconfig"};
constexpr std::string_view kPortableFlags[] = {
    "--cluster-cidr", "--cluster-dns", "--cluster-domain", "--default-registry",
    "--deleted-volume-retention", "--disable", "--disable-admission-plugins", "--durability",
    "--enable-admission-plugins", "--emulated-version", "--encrypt", "--feature-gates",
    "--helm-job-image", "--history", "--history-bytes",
    "--horizontal-pod-autoscaler-sync-period", "--ingress-ports", "--kubelet-port", "--log-level",
    "--node-label", "--node-taint", "--pod-network", "--proxy-mode", "--service-cidr",
    "--service-node-port-range", "--sim-nodes", "--snapshot-retention", "--snapshot-schedule"};
// clang-format on

// Copies the settings that the API's state depends on.
void copy_state_settings(const Settings& from, Settings& to) {
  to.nodes = from.nodes;
  to.image_cache = from.image_cache;
  to.node_sizes = from.node_sizes;
  to.stopped_nodes = from.stopped_nodes;
  to.labels = from.labels;
  to.server_flags = from.server_flags;
  to.original_registry_ports = from.original_registry_ports;
  to.node_settings.resize(from.node_settings.size());
  for (std::size_t i = 0; i < from.node_settings.size(); ++i)
    to.node_settings[i].name = from.node_settings[i].name;
}

template <class Predicate>
void omit_server_flags(CopiedSettings& copy, Predicate is_omitted) {
  std::erase_if(copy.settings.server_flags, [&](const std::string& flag) {
    const std::string name = flag.substr(0, flag.find('='));
    if (name != flag && !is_omitted(name)) return false;
    copy.omitted.push_back(name);
    return true;
  });
}

}  // namespace

CopiedSettings settings_for_clone(const Settings& original) {
  const Settings defaults;
  CopiedSettings copy{original, {}};
  Settings& s = copy.settings;
  s.port = defaults.port;
  s.registry_port = defaults.registry_port;
  s.contexts.clear();
  if (original.has_logins_unasked()) s.logins = false;
  if (std::exchange(s.address, defaults.address) != defaults.address)
    copy.omitted.emplace_back("--address");
  if (!std::exchange(s.publish, {}).empty()) copy.omitted.emplace_back("--publish");
  s.conventions = {.search_domains = original.conventions.search_domains};
  std::size_t mappings = 0;
  std::size_t logs = 0;
  const auto is_log = [](const std::string& flag) {
    return flag.starts_with("--audit-log-path=/");
  };
  for (NodeSettings& node : s.node_settings) {
    mappings += std::exchange(node.ports, {}).size();
    logs += std::erase_if(node.flags, is_log);
  }
  if (logs != 0) copy.omitted.emplace_back("--audit-log-path");
  if (mappings != 0) copy.omitted.emplace_back("port mappings");
  omit_server_flags(copy, [](const std::string& name) {
    return std::ranges::count(kFlagsOfOneCluster, name) != 0;
  });
  return copy;
}

CopiedSettings portable_settings(const Settings& original) {
  CopiedSettings copy = settings_for_clone(original);
  const Settings cloned = std::exchange(copy.settings, {});
  copy_state_settings(cloned, copy.settings);
  copy.settings.withheld_paths = cloned.withheld_paths;
  copy.settings.logins = false;
  copy.settings.image_cache = false;  // the unpacked layers of a file cannot be verified
  if (!cloned.mounts.empty()) copy.omitted.emplace_back("--mounts");
  const auto has_own_settings = [](const NodeSettings& node) {
    return !node.flags.empty() || !node.mounts.empty() || !node.kubelet.empty() ||
           !node.registries.empty();
  };
  if (std::ranges::any_of(cloned.node_settings, has_own_settings))
    copy.omitted.emplace_back("settings of single nodes");
  if (!cloned.allow_host_ports.empty()) copy.omitted.emplace_back("--allow-host-ports");
  omit_server_flags(
      copy, [](const std::string& name) { return std::ranges::count(kPortableFlags, name) == 0; });
  return copy;
}

std::vector<std::string> protect_host_folders(Settings& settings) {
  std::set<std::string> folders;
  if (settings.share_home == HomeSharing::read_write && !settings.shares_home_unasked()) {
    settings.share_home = HomeSharing::read_only;
    folders.insert(settings.home);
  }
  const auto protect = [&](std::vector<NodeMount>& mounts) {
    for (NodeMount& mount : mounts) {
      if (!std::exchange(mount.read_only, true)) folders.insert(mount.source);
      mount.squash = false;
    }
  };
  protect(settings.mounts);
  for (NodeSettings& node : settings.node_settings) {
    protect(node.mounts);
    // It names one of those mounts.
    std::erase_if(node.flags, [](const std::string& flag) {
      return flag.starts_with("--default-local-storage-path=");
    });
  }
  return {folders.begin(), folders.end()};
}

Settings settings_after_reset(Settings current, const Settings& saved) {
  const auto guards_host = [](const std::string& flag) {
    return flag.starts_with("--node-pod-security=");
  };
  std::vector<std::string> guards;
  std::ranges::copy_if(current.server_flags, std::back_inserter(guards), guards_host);
  copy_state_settings(saved, current);
  if (guards.empty()) return current;
  std::erase_if(current.server_flags, guards_host);
  current.server_flags.push_back(guards.back());
  return current;
}

}  // namespace skiff::localcluster
