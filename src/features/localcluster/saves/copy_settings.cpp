#include "saves/copy_settings.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "nodes/host_files.hpp"
#include "nodes/node_config.hpp"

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
constexpr const char* kPortMappings = "port mappings";
constexpr std::string_view kGuard = "--node-pod-security=";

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

// The beginnings, "--NAME=", of the flags in `saved` that name a path of the host which the same
// flag in `current` does not.
std::set<std::string> withdrawn_path_flags(const Settings& current, const Settings& saved) {
  const auto paths_of = [](const Settings& settings) {
    Result<std::vector<FlagPath>> paths = paths_in_server_flags(settings.server_flags);
    // No cluster starts with invalid flags.
    return paths ? std::move(*paths) : std::vector<FlagPath>();
  };
  const std::vector<FlagPath> shared = paths_of(current);
  std::set<std::string> out;
  for (const FlagPath& flag : paths_of(saved)) {
    const auto is_same = [&](const FlagPath& f) {
      return f.name == flag.name && f.path == flag.path;
    };
    if (std::ranges::none_of(shared, is_same)) out.insert("--" + flag.name + "=");
  }
  return out;
}

}  // namespace

std::set<std::string> names_of_node_settings(const Settings& settings) {
  std::set<std::string> out;
  for (const NodeSettings& node : settings.node_settings) {
    for (const std::string& flag : node.flags) out.insert(flag.substr(0, flag.find('=')));
    for (const auto& [field, value] : node.kubelet.members())
      out.insert(fmt::format("the kubelet's {}", field));
    for (const NodeMount& mount : node.mounts) out.insert("the mount at " + mount.target);
    if (!node.ports.empty()) out.insert(kPortMappings);
    if (!node.registries.empty()) out.insert("registry settings");
  }
  if (settings.conventions.search_domains) out.insert("DNS search domains");
  out.erase("--node-taint");  // the Node has the taints
  return out;
}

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
  if (!std::exchange(s.network, {}).empty()) copy.omitted.emplace_back("--network");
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
  if (mappings != 0) copy.omitted.emplace_back(kPortMappings);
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
  std::ranges::copy(names_of_node_settings(cloned), std::back_inserter(copy.omitted));
  if (!cloned.allow_host_ports.empty()) copy.omitted.emplace_back("--allow-host-ports");
  omit_server_flags(
      copy, [](const std::string& name) { return std::ranges::count(kPortableFlags, name) == 0; });
  return copy;
}

CopiedSettings settings_without_access(const Settings& original) {
  CopiedSettings copy = portable_settings(original);
  Settings& s = copy.settings;
  withhold_unshared(original, s);
  s.image_cache = original.image_cache;
  s.logins = original.logins && !original.has_logins_unasked();
  if (original.share_home != HomeSharing::none) copy.omitted.emplace_back("--share-home");
  for (const std::string& flag : original.server_flags) {
    if (flag.starts_with(kGuard)) s.server_flags.push_back(flag);
  }
  std::erase(copy.omitted, kGuard.substr(0, kGuard.find('=')));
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

void omit_volume_folders(CopiedSettings& copy) {
  omit_server_flags(copy, [](const std::string& name) {
    return name == "--default-local-storage-path" || name == "--local-storage-paths";
  });
}

Settings settings_after_reset(Settings current, const Settings& saved) {
  std::set<std::string> staying = withdrawn_path_flags(current, saved);
  const auto stays = [&](const std::string& flag) {
    return staying.contains(flag.substr(0, flag.find('=') + 1));
  };
  const std::vector<std::string> flags = current.server_flags;
  if (std::ranges::any_of(flags, [](const std::string& flag) { return flag.starts_with(kGuard); }))
    staying.emplace(kGuard);
  copy_state_settings(saved, current);
  std::erase_if(current.server_flags, stays);
  std::ranges::copy_if(flags, std::back_inserter(current.server_flags), stays);
  return current;
}

}  // namespace skiff::localcluster
