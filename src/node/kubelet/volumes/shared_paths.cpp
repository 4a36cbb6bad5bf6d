#include "volumes/shared_paths.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "skiff/lib/linux/kernel.hpp"
#include "volumes/layout.hpp"

namespace skiff::kubelet {
namespace {

// Without links, as far as the path exists, and with one "/" at the end.
std::string resolved_prefix(const std::filesystem::path& path) {
  std::error_code ec;
  const std::filesystem::path real = std::filesystem::weakly_canonical(path, ec);
  return ((ec ? path : real) / "").lexically_normal();
}

// Does not look into the mount itself, whose file system may not respond.
std::string mount_point_prefix(const std::filesystem::path& point) {
  return resolved_prefix(point.parent_path()) + point.filename().string() + "/";
}

bool is_in_mount(const std::vector<std::string>& points, const std::string& prefix) {
  return std::ranges::any_of(points, [&](const std::string& point) {
    return prefix.starts_with(mount_point_prefix(point));
  });
}

std::string with_placeholder(std::string text, std::string_view name, std::string_view value) {
  const std::size_t at = text.rfind(name);
  return at == std::string::npos ? text : text.replace(at, name.size(), value);
}

}  // namespace

Result<void> check_not_withheld(const SharedPaths& shared, const std::string& path) {
  if (shared.withheld.empty()) return {};
  const std::string prefix = resolved_prefix(path);
  for (const WithheldPath& withheld : shared.withheld) {
    const std::string top = mount_point_prefix(withheld.path);
    if (!prefix.starts_with(top)) continue;
    if (is_in_mount(shared.writable, prefix) || is_in_mount(shared.read_only, prefix)) return {};
    const std::string real = prefix.substr(0, prefix.size() - 1);
    const std::string rest = prefix == top ? "/" : real.substr(top.size() - 1);
    return invalid(fmt::format(
        "{} is a path of the host that is not shared with this node; {}", real,
        with_placeholder(with_placeholder(withheld.remedy, "{path}", real), "{rest}", rest)));
  }
  return {};
}

Result<void> prepare_host_path(const SharedPaths& shared, corev1::HostPathVolumeSource source) {
  SKIFF_CHECK(check_not_withheld(shared, source.path()));
  return ensure_host_path(source);
}

Result<void> apply_shared_paths(const SharedPaths& shared, const std::string& data_dir,
                                runtime::Mount& mount) {
  const std::string source = mount.host_path + "/" + mount.sub_path;
  SKIFF_CHECK(check_not_withheld(shared, source));
  // Unlike / or /usr, this directory has nothing of the node's own.
  if ((std::filesystem::path(source) / "").lexically_normal() == "/home/") {
    for (const WithheldPath& withheld : shared.withheld) {
      if (std::filesystem::path(withheld.path).parent_path() == "/home")
        SKIFF_CHECK(check_not_withheld(shared, withheld.path));
    }
  }
  if (!mount.read_only || shared.writable.empty()) return {};
  const std::string prefix = resolved_prefix(source);
  const bool has_shared_below = std::ranges::any_of(shared.writable, [&](const std::string& point) {
    const std::string below = mount_point_prefix(point);
    return below != prefix && below.starts_with(prefix);
  });
  if (!sys::supports_recursive_read_only()) {
    if (!has_shared_below) return {};
    return invalid(fmt::format(
        "failed to mount {} read-only: the host's files are mounted below it, and protecting them "
        "needs Linux 5.12 or later",
        mount.host_path));
  }
  // A shared folder comes with the mounts that the outer machine has in it.
  const bool is_shared = is_in_mount(shared.writable, prefix) && !prefix.starts_with(data_dir);
  if (has_shared_below || is_shared) mount.recursive_read_only = true;
  return {};
}

void protect_read_only_paths(const SharedPaths& shared, std::vector<runtime::Mount>& mounts) {
  if (shared.read_only.empty()) return;
  const auto inside = [](const runtime::Mount& mount) -> std::string {
    return (std::filesystem::path("/") / mount.container_path / "").lexically_normal();
  };
  std::vector<runtime::Mount> added;
  for (runtime::Mount& mount : mounts) {
    // A mount below a bidirectional one would reach the node. Such a container is privileged.
    if (mount.read_only || mount.propagation == runtime::Propagation::bidirectional) continue;
    const std::string prefix = resolved_prefix(mount.host_path + "/" + mount.sub_path);
    for (const std::string& point : shared.read_only) {
      const std::string top = mount_point_prefix(point);
      if (!prefix.starts_with(top) && !top.starts_with(prefix)) continue;
      if (::access(top.c_str(), W_OK) != 0) continue;
      if (prefix.starts_with(top)) {
        // The user may have shared a writable folder in it.
        mount.read_only |= std::ranges::none_of(shared.writable, [&](const std::string& folder) {
          const std::string below = mount_point_prefix(folder);
          return below.starts_with(top) && prefix.starts_with(below);
        });
        continue;
      }
      const std::string target = inside(mount) + top.substr(prefix.size());
      const auto hides_it = [&](const runtime::Mount& other) {
        return inside(other).size() > inside(mount).size() && target.starts_with(inside(other));
      };
      if (std::ranges::any_of(mounts, hides_it)) continue;
      added.push_back({.container_path = target.substr(0, target.size() - 1),
                       .host_path = top.substr(0, top.size() - 1),
                       .read_only = true});
    }
  }
  mounts.insert(mounts.end(), added.begin(), added.end());
}

}  // namespace skiff::kubelet
