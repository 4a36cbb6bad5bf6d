#include "nodes/host_files.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <set>

#include "cluster/image_cache.hpp"
#include "cluster/layer_services.hpp"
#include "nodes/mount_points.hpp"
#include "nodes/node_config.hpp"
#include "skiff/api/config_formats.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::localcluster {
namespace {

namespace fs = std::filesystem;
using Mounts = std::vector<NodeMount>;

// clang-format off
constexpr const char* kSystemPaths[] = {
    // Programs, such as mount.nfs and a shell, with their libraries and data.
    "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/nix/store", "/etc/alternatives",
    "/usr/bin", "/usr/sbin", "/usr/lib", "/usr/lib32", "/usr/lib64", "/usr/libexec", "/usr/share",
    "/usr/local/bin", "/usr/local/sbin", "/usr/local/lib", "/usr/local/lib64", "/usr/local/libexec",
    "/usr/local/share",
    // Public certificates. Their parent directories also have private keys.
    "/etc/ssl/certs", "/etc/ssl/cert.pem", "/etc/ssl/ca-bundle.pem", "/etc/pki/ca-trust",
    "/etc/pki/tls/certs", "/etc/pki/tls/cert.pem", "/etc/pki/tls/cacert.pem",
    "/etc/ca-certificates/extracted", "/var/lib/ca-certificates",
    // The labels of containers, and the descriptions of devices.
    "/etc/selinux", "/etc/cdi", "/run/cdi"};
// A node does not need these, so a manifest that names one means the host's.
constexpr const char* kWithheldSystemPaths[] = {
    "/usr/include", "/usr/src", "/usr/local/etc", "/usr/local/include", "/usr/local/src",
    "/etc/ssl/private", "/etc/pki/tls/private", "/etc/skiff"};
// clang-format on

// What a node does with the path of a server flag.
enum class PathUse : std::uint8_t { reads, fills_directory, appends, replaces };

PathUse use_of(std::string_view flag) {
  if (flag == "snapshot-dir" || flag == "default-local-storage-path" ||
      flag == "local-storage-paths")
    return PathUse::fills_directory;
  if (flag == "audit-log-path" || flag == "ingress-log") return PathUse::appends;
  return flag == "write-kubeconfig" ? PathUse::replaces : PathUse::reads;
}

// Returns `path` without symbolic links, which would later resolve in the node's root, or "" if it
// does not exist.
std::string existing_source(const std::string& path) {
  std::error_code ec;
  return fs::canonical(path, ec);
}

bool is_at_or_below(const std::string& path, const std::string& directory) {
  return directory == "/" || (path + "/").starts_with(cmdutil::normal_path(directory) + "/");
}

bool is_mounted_by(const Mounts& mounts, const std::string& target) {
  return std::ranges::any_of(mounts,
                             [&](const auto& m) { return is_at_or_below(target, m.target); });
}

// The paths that name the home directory.
std::set<std::string> home_paths(const LocalClusterSettings& settings) {
  const std::string real = existing_source(settings.home);
  if (real.empty() || real == "/") return {};
  return {cmdutil::normal_path(settings.home), real};
}

// The home directory and --mounts.
Result<Mounts> named_mounts(const LocalClusterSettings& settings, std::int64_t number) {
  Mounts out;
  if (settings.share_home != HomeSharing::none) {
    for (const std::string& home : home_paths(settings)) {
      out.push_back({existing_source(home), home, settings.share_home == HomeSharing::read_only});
    }
  }
  for (NodeMount mount : mounts_of_node(settings, number)) {
    const std::string text = mount.to_string();
    mount.source = existing_source(mount.source);
    if (mount.source.empty()) return bad_request("--mounts " + text + ": the source is missing");
    out.push_back(std::move(mount));
  }
  return out;
}

// Whether another of the `named` mounts may hide or protect a part of `mount`.
bool is_partly_covered(const NodeMount& mount, const Mounts& named) {
  return std::ranges::any_of(named, [&](const NodeMount& other) {
    return &other != &mount && is_at_or_below(other.target, mount.target);
  });
}

// A mount of the file alone lets no program replace it by renaming, so one of the `named` folders
// is preferred, if a second path to it gives no more access.
Result<NodeMount> mount_for_flag(const FlagPath& flag, const Mounts& named) {
  const PathUse use = use_of(flag.name);
  std::error_code ec;
  const std::string path = fs::weakly_canonical(flag.path, ec);
  for (const NodeMount& mount : named) {
    if (!is_at_or_below(path, mount.source) || is_partly_covered(mount, named)) continue;
    if (use == PathUse::reads || !mount.read_only)
      return NodeMount{mount.source, path_on_node(mount.source), use == PathUse::reads};
  }
  if (use == PathUse::replaces) {
    return bad_request(
        fmt::format("--{} {}: nodes cannot write to its directory; add --mounts {}", flag.name,
                    flag.path, cmdutil::shell_word(fs::path(flag.path).parent_path().string())));
  }
  if (!cmdutil::path_exists(path))
    return bad_request(fmt::format("--{} {}: it does not exist", flag.name, flag.path));
  return NodeMount{path, path_on_node(path), use == PathUse::reads};
}

// Adds what the server flags and the environment name to `mounts`.
Result<void> add_flag_mounts(Mounts& mounts, const Mounts& named,
                             const LocalClusterSettings& settings) {
  SKIFF_TRY(const std::vector<FlagPath> flags, paths_in_server_flags(settings.server_flags));
  auto inputs = split_nonempty<std::string>(cmdutil::getenv_or_empty("SSL_CERT_DIR"), ":");
  inputs.push_back(cmdutil::getenv_or_empty("SSL_CERT_FILE"));
  std::map<std::string, NodeMount> by_target;  // a directory comes before what it contains
  for (const FlagPath& flag : flags) {
    if (flag.name == "registries") continue;  // only the supervisor reads it
    SKIFF_TRY(const NodeMount mount, mount_for_flag(flag, named));
    by_target.emplace(mount.target, mount).first->second.read_only &= mount.read_only;
    if (flag.name != "kubelet-config") continue;
    SKIFF_TRY(const api::Value kubelet, api::read_config_file(flag.path, api::kubelet_format()));
    inputs.emplace_back(kubelet["staticPodPath"].as_string());
  }
  for (const auto& [target, mount] : by_target) {
    if (!mount.read_only || !is_mounted_by(mounts, target)) mounts.push_back(mount);
  }
  for (const std::string& target : inputs) {
    if (!target.starts_with('/') || is_mounted_by(mounts, target)) continue;
    const std::string_view root = kHostRoot;
    const std::string source =
        existing_source(is_at_or_below(target, kHostRoot) ? target.substr(root.size()) : target);
    if (!source.empty()) mounts.push_back({source, target, true});
  }
  return {};
}

std::string remedy_for(const LocalCluster& cluster, const LocalClusterSettings& settings,
                       const std::string& path) {
  std::string mounts;  // the flag replaces the whole list
  for (const NodeMount& mount : settings.mounts) mounts += mount.to_string() + ",";
  if (home_paths(settings).contains(path) || std::ranges::count(kWithheldSystemPaths, path) != 0) {
    mounts += "{path}";
  } else {
    mounts += path == kHostRoot ? "{rest}:{path}" : "SOURCE:" + path;
  }
  return fmt::format("run skiff stop {0}, then skiff up {0} --mounts {1}", cluster.name(), mounts);
}

std::set<std::string> mount_targets(const LocalClusterSettings& settings) {
  std::set<std::string> out;
  for (std::int64_t number = 1; number <= settings.nodes; ++number) {
    for (const NodeMount& mount : mounts_of_node(settings, number))
      out.insert(cmdutil::normal_path(mount.target));
  }
  return out;
}

}  // namespace

Result<Mounts> plan_mounts(const LocalCluster& cluster, const LocalClusterSettings& settings,
                           std::int64_t number) {
  Mounts out;
  const auto share = [&](const std::string& path, bool read_only) {
    const std::string source = existing_source(path);
    if (!source.empty() && source != "/") out.push_back({source, path, read_only});
  };
  for (const char* path : kSystemPaths) share(path, true);
#ifdef SKIFF_DEMO_EXECUTABLE
  share(SKIFF_DEMO_EXECUTABLE, true);
#endif
  for (const char* path : {kDevices, "/sys"}) share(path, false);
  SKIFF_TRY(const Mounts named, named_mounts(settings, number));
  out.insert(out.end(), named.begin(), named.end());
  share(cluster.directory(), false);
  if (const std::string cache = image_cache_of(cluster).root(); is_mounted_by(named, cache)) {
    share(cache, true);
  } else if (settings.image_cache) {
    for (const char* part : kSharedCacheParts) share(cache + part, true);
  }
  SKIFF_CHECK(add_flag_mounts(out, named, settings));
  move_into_kubelet_directory(out, cluster.file(node_name(number)));
  return out;
}

bool is_system_path(const std::string& path) { return std::ranges::count(kSystemPaths, path) != 0; }

Result<kubelet::SharedPaths> shared_paths_of(const LocalCluster& cluster,
                                             const LocalClusterSettings& settings,
                                             std::int64_t number) {
  SKIFF_TRY(const Mounts mounts, plan_mounts(cluster, settings, number));
  kubelet::SharedPaths out;
  for (const NodeMount& mount : mounts) {
    (mount.read_only ? out.read_only : out.writable).push_back(cmdutil::normal_path(mount.target));
  }
  std::set<std::string> withheld = settings.withheld_paths;
  // In kind, they are the node's own.
  if (settings.conventions.context.empty())
    withheld.insert(std::begin(kWithheldSystemPaths), std::end(kWithheldSystemPaths));
  for (const std::string& path : withheld)
    out.withheld.push_back({path, remedy_for(cluster, settings, path)});
  return out;
}

Result<void> create_flag_outputs(const LocalClusterSettings& settings) {
  SKIFF_TRY(const std::vector<FlagPath> flags, paths_in_server_flags(settings.server_flags));
  for (const FlagPath& flag : flags) {
    if (cmdutil::path_exists(flag.path)) continue;
    const PathUse use = use_of(flag.name);
    if (use == PathUse::fills_directory) SKIFF_CHECK(files::make_private_directory(flag.path));
    if (use == PathUse::appends) SKIFF_CHECK(files::write_private(flag.path, ""));
  }
  return {};
}

bool is_in_home(const LocalClusterSettings& settings, const std::string& path) {
  return std::ranges::any_of(home_paths(settings),
                             [&](const std::string& home) { return is_at_or_below(path, home); });
}

void withhold_home(LocalClusterSettings& settings) {
  settings.withheld_paths.merge(home_paths(settings));
  settings.withheld_paths.insert(kHostRoot);
}

void withhold_unshared(const LocalClusterSettings& before, LocalClusterSettings& after) {
  after.withheld_paths.insert(before.withheld_paths.begin(), before.withheld_paths.end());
  if (before.share_home != HomeSharing::none) {
    after.withheld_paths.merge(home_paths(before));
    after.withheld_paths.insert(kHostRoot);
  }
  std::ranges::set_difference(mount_targets(before), mount_targets(after),
                              std::inserter(after.withheld_paths, after.withheld_paths.end()));
}

}  // namespace skiff::localcluster
