#include "saves/layout.hpp"

#include <fnmatch.h>

#include <algorithm>
#include <cstring>
#include <span>

#include "cluster/staging.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::localcluster {
namespace {

// The lists hold glob(7) patterns, and each also covers everything below what it matches.
using Patterns = std::span<const char* const>;

// What is not listed is saved, so that a new kind of data is not lost.
constexpr const char* kUnsavedOfCluster[] = {
    "cgroup",       "connect", "resolv.conf*",  "cluster.yaml*", "join-token*",
    "lock",         "log",     "ports*",        "proxy.env*",    "registry/uploads",
    kSaveDirectory, "skiff",   kStoppingMarker, kDeletingMarker, "pulls"};
constexpr const char* kUnsavedOfNode[] = {
    // The node's identity.
    "agent.json*", "copies", "kubeconfig*", "node.json*", "pki*", "raft", "server.json", "servers*",
    // The API's state is saved as a snapshot.
    "before-upgrade", "damaged", "offline", "restoring", "saving-*", "state.db*",
    // Deleted data.
    "storage/.purging", "storage/.released",
    // Created at each start.
    "*config.json*", "host-changes", "images.lock", "images/builtin", "images/ingest",
    "images/local-node.json*", "logs", "reserve", "run*", "root/etc/group", "root/etc/hosts",
    "root/etc/passwd", "root/etc/resolv.conf", "root/host", "root/.host", "root/var/log/containers",
    "root/var/lib/kubelet", "root/var/run", "kubelet/pods/*/volume-subpaths",
    "kubelet/pods/*/volumes/kubernetes.io~configmap",
    "kubelet/pods/*/volumes/kubernetes.io~downward-api",
    "kubelet/pods/*/volumes/kubernetes.io~projected",
    "kubelet/pods/*/volumes/kubernetes.io~secret"};
constexpr const char* kKeptByReset[] = {
    "audit",     "crashes",           "created-snapshots", "snapshot-checksums",
    "snapshots", "uploaded-snapshots"};
// These files are named after their content, and no node can write to them. Layers are shared only
// through the image cache.
constexpr const char* kImmutable[] = {"registry/blobs"};
// Copies of layers for other nodes. They are not in kUnsavedOfNode, since exports of 0.1.0 have
// them.
constexpr const char* kCompressedLayers[] = {"node-*/images/packed/*"};
// What pods and images have written. Nodes follow no links in there.
constexpr const char* kPodData[] = {"node-*/storage/*/*", "node-*/images/layers/*/*",
                                    "node-*/kubelet/pods/*/volumes/kubernetes.io~empty-dir/*/*"};
constexpr const char* kLayers[] = {"node-*/images/layers/*", "layers/*"};  // or of a cache
// Where a node writes in its own root directory, apart from the top level.
constexpr const char* kWrittenInRoot[] = {"etc/*", "var/*", "var/lib/*"};

bool matches_exactly(Patterns patterns, const std::string& path, int flags = 0) {
  return std::ranges::any_of(patterns, [&](const char* pattern) {
    const std::string_view literal(pattern, std::strcspn(pattern, "*?["));  // rules out most paths
    return path.starts_with(literal) && ::fnmatch(pattern, path.c_str(), FNM_PATHNAME | flags) == 0;
  });
}

bool is_covered(Patterns patterns, std::string_view path) {
  return matches_exactly(patterns, std::string(path), FNM_LEADING_DIR);
}

// The path relative to a node's data directory; "" if it is not in one.
std::string_view path_in_node(std::string_view path) {
  return node_number(next_token(path, '/')) > 0 ? path : std::string_view();
}

bool is_unsaved(std::string_view path) {
  const std::string_view in_node = path_in_node(path);
  if (in_node.empty()) return is_covered(kUnsavedOfCluster, path) || describes_save(path);
  return is_covered(kUnsavedOfNode, in_node) || outlives_reset(in_node);
}

// Whether a link, device or pipe may be here.
bool allows_special_file(const sys::TreeEntry& entry, const std::string& directory) {
  if (is_covered(kPodData, entry.path)) return true;
  const std::string_view in_node = path_in_node(entry.path);
  if (constexpr std::string_view kLinks = "kubelet/pod-logs/"; in_node.starts_with(kLinks)) {
    return entry.link_target == "/var/log/pods/" + std::string(in_node.substr(kLinks.size()));
  }
  if (!in_node.starts_with("root/")) return false;
  const std::string in_root(in_node.substr(5));
  const bool is_top_level = in_root.find('/') == std::string::npos;
  return !is_top_level && !matches_exactly(kWrittenInRoot, in_root) &&
         !(in_root + "/").starts_with("var/log/pods/") &&
         !(directory + "/").starts_with("/" + in_root + "/");
}

}  // namespace

bool describes_save(std::string_view path) {
  return path == kSaveRecordFile || path == kSaveSnapshotFile ||
         path == LocalCluster::kSettingsFile;
}

bool outlives_reset(std::string_view name) { return is_covered(kKeptByReset, name); }

bool is_node_system_file(std::string_view path) {
  const std::string in_node = std::string(path_in_node(path)) + "/";
  constexpr std::string_view kLogs = "root/var/log/pods/";
  if (in_node.starts_with(kLogs) || kLogs.starts_with(in_node)) return false;
  return in_node.starts_with("root/") || in_node.starts_with("cni/");
}

Result<sys::Transfer> saved_files(const sys::TreeEntry& entry) {
  if (is_unsaved(entry.path) || is_covered(kCompressedLayers, entry.path))
    return sys::Transfer::skip;
  if (is_covered(kImmutable, entry.path)) return sys::Transfer::share;
  if (!S_ISLNK(entry.mode) || allows_special_file(entry, "")) return sys::Transfer::copy;
  const std::string_view in_node = path_in_node(entry.path);
  if (in_node.starts_with("kubelet/")) return sys::Transfer::skip;  // leads into /run
  constexpr const char* kUsersLinks[] = {"manifests/*", "preload/*", "root/*", "static-pods/*"};
  if (is_covered(kUsersLinks, in_node)) return sys::Transfer::copy;
  return invalid(entry.path + " is a symbolic link, so a copy would use the same files");
}

Result<void> check_portable(const sys::TreeEntry& entry, const std::string& directory) {
  const bool expected = describes_save(entry.path) ? S_ISREG(entry.mode) : !is_unsaved(entry.path);
  if (!expected) return invalid(entry.path + " is not a part of a saved cluster");
  if (S_ISREG(entry.mode) || S_ISDIR(entry.mode) || allows_special_file(entry, directory))
    return {};
  return invalid(entry.path + " is a link or special file where nodes write their own files");
}

std::optional<runtime::MarkerConverter::Part> layer_part(const std::string& path) {
  if (!is_covered(kLayers, path)) return std::nullopt;
  using enum runtime::MarkerConverter::Part;
  return matches_exactly(kLayers, path) ? root : content;
}

bool adapt_xattrs(sys::TreeEntry& entry, bool rootless) {
  bool complete = true;
  for (auto& [name, value] : std::exchange(entry.xattrs, {})) {
    std::string_view rest = name;
    const std::string_view space = next_token(rest, '.');
    if (rest.starts_with("overlay.") && is_covered(kLayers, entry.path)) {
      entry.xattrs[(rootless ? "user." : "trusted.") + std::string(rest)] = std::move(value);
    } else if (space == "user" || name == "security.capability" ||
               name.starts_with("system.posix_acl_")) {
      entry.xattrs[name] = std::move(value);
    } else {
      complete = false;
    }
  }
  return complete;
}

}  // namespace skiff::localcluster
