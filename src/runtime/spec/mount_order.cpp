#include "spec/mount_order.hpp"

#include <fcntl.h>
#include <linux/openat2.h>

#include <algorithm>
#include <numeric>

#include "image/layer_stack.hpp"
#include "skiff/linux/system.hpp"
#include "spec/oci_config.hpp"
#include "steps.hpp"

namespace skiff::runtime {
namespace {

std::ptrdiff_t mount_depth(const Mount& mount) {
  const std::string& path = mount.container_path;
  return std::ranges::count(path, '/') - (path.ends_with('/') ? 1 : 0);
}

// A container may be changing the volume, so the lookup must not leave it.
std::optional<std::string> link_in_volume(const std::string& volume, const std::string& path) {
  sys::System& system = sys::real_system();
  const UniqueFd root(system.open_at(AT_FDCWD, volume.c_str(), O_PATH | O_DIRECTORY, 0, 0));
  if (!root) return std::nullopt;
  const UniqueFd entry(system.open_at(root.get(), ("." + path).c_str(), O_PATH | O_NOFOLLOW, 0,
                                      RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS));
  if (!entry) return std::nullopt;
  return links_in(entry.get(), "")("");
}

Result<std::vector<std::string>> find_targets(const std::vector<std::string>& layers,
                                              const std::vector<Mount>& mounts,
                                              bool follow_volumes) {
  MergedView image(layers);
  std::map<std::string, const Mount*> placed;  // by target
  for (const char* path : kernel_directories) placed[path] = nullptr;
  const auto read_link = [&](const std::string& path) -> std::optional<std::string> {
    for (std::string above = path; !above.empty(); above.erase(above.rfind('/'))) {
      const auto it = placed.find(above);
      if (it == placed.end()) continue;
      if (!follow_volumes || it->second == nullptr || above == path) return std::nullopt;
      return link_in_volume(it->second->host_path, path.substr(above.size()));
    }
    return image.read_link(path);
  };
  std::vector<std::size_t> order(mounts.size());
  std::iota(order.begin(), order.end(), 0);
  std::ranges::stable_sort(order, {}, [&](std::size_t i) { return mount_depth(mounts[i]); });
  std::vector<std::string> targets(mounts.size());
  for (const std::size_t i : order) {
    const std::string& path = mounts[i].container_path;
    const auto target = resolve_path(path, read_link);
    if (!target) return annotate(target.error(), "failed to mount a volume at " + path);
    targets[i] = target->empty() ? "/" : *target;
    placed[targets[i]] = &mounts[i];
  }
  return targets;
}

void set_targets(std::vector<Mount>& mounts, std::vector<std::string> targets) {
  for (std::size_t i = 0; i < mounts.size(); ++i) mounts[i].container_path = std::move(targets[i]);
  sort_mounts(mounts);
}

// Returns why the mount is unsafe, or null.
const char* unsafe_target(const Mount& mount) {
  const std::string& path = mount.container_path;
  if (path == "/") return "it would cover the root directory";
  if (path == "/proc") return mount.host_path == "/proc" ? nullptr : "it would cover /proc";
  if (is_within(path, "/proc") && std::ranges::count(replaceable_proc_files, path) == 0) {
    return "it is inside /proc";
  }
  // Runtimes bind these by path (CVE-2025-31133, CVE-2025-52565), or make them links into /proc.
  bool special = path == "/dev";
  for (const char* device : {"/dev/null", "/dev/console", "/dev/ptmx", "/dev/pts", "/dev/fd",
                             "/dev/core", "/dev/stdin", "/dev/stdout", "/dev/stderr"}) {
    special = special || is_within(path, device);
  }
  if (special && mount.host_path != path) return "it would replace the standard devices";
  return nullptr;
}

}  // namespace

void sort_mounts(std::vector<Mount>& mounts) { std::ranges::stable_sort(mounts, {}, mount_depth); }

Result<std::vector<std::string>> mount_targets(const std::vector<std::string>& layers,
                                               const std::vector<Mount>& mounts) {
  return find_targets(layers, mounts, false);
}

Result<void> resolve_targets(const std::vector<std::string>& layers, std::vector<Mount>& mounts) {
  SKIFF_TRY(auto targets, mount_targets(layers, mounts));
  set_targets(mounts, std::move(targets));
  return {};
}

Result<void> resolve_and_check_targets(const std::vector<std::string>& layers,
                                       std::vector<Mount>& mounts) {
  SKIFF_TRY(auto targets, find_targets(layers, mounts, true));
  set_targets(mounts, std::move(targets));
  // In the new order, a mount may be nested in a volume that was not considered for it.
  SKIFF_TRY(targets, find_targets(layers, mounts, true));
  for (std::size_t i = 0; i < mounts.size(); ++i) {
    const std::string& path = mounts[i].container_path;
    const char* cause = targets[i] != path ? "it leads through a symbolic link in another volume"
                                           : unsafe_target(mounts[i]);
    if (cause == nullptr) continue;
    return invalid("failed to mount a volume at " + path + ": " + cause +
                   "; use another mount path");
  }
  return {};
}

}  // namespace skiff::runtime
