#include "nodes/mount_points.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <fstream>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/file_system.hpp"
#include "skiff/lib/linux/mount_attributes.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::localcluster {
namespace {

namespace fs = std::filesystem;

// Makes the file, directory or link `from` appear at `to`. A bind mount stays read-only.
Result<void> repeat_entry(const fs::path& from, const fs::path& to) {
  std::error_code ec;
  if (fs::is_symlink(from, ec)) {
    fs::copy_symlink(from, to, ec);
    return ec ? errno_error(ec.value(), "failed to create " + to.string()) : Result<void>();
  }
  if (fs::is_directory(from, ec)) {
    fs::create_directory(to, ec);
  } else {
    std::ofstream(to).close();
  }
  const int r =
      sys::real_system().mount(from.c_str(), to.c_str(), nullptr, MS_BIND | MS_REC, nullptr);
  return r < 0 ? errno_error(-r, "failed to mount " + to.string()) : Result<void>();
}

// On a file system that is mounted noexec, the nodes' copy of the executable cannot run. A mount of
// the original can.
Result<void> make_executable(const std::string& copy) {
  if (::access(copy.c_str(), X_OK) == 0 || errno != EACCES) return {};
  std::error_code ec;
  const fs::path original = fs::read_symlink("/proc/self/exe", ec);
  int r = sys::real_system().mount(original.c_str(), copy.c_str(), nullptr, MS_BIND, nullptr);
  if (r >= 0) r = sys::remount_read_only(sys::real_system(), copy.c_str());
  return r < 0 ? errno_error(-r, "failed to mount " + copy) : Result<void>();
}

// Containers whose images are copied run from the node's directory. The node itself cannot lift
// noexec, because its mounts are locked. Neither can a rootless cluster.
void allow_copied_images(const std::string& mount) {
  struct statvfs status {};
  if (::statvfs(mount.c_str(), &status) != 0 || (status.f_flag & ST_NOEXEC) == 0) return;
  if (!sys::probe_file_system(fs::path(mount).parent_path()).no_overlay) return;
  sys::real_system().mount(nullptr, mount.c_str(), nullptr, MS_REMOUNT | MS_BIND, nullptr);
}

}  // namespace

std::vector<NodeMount> mounts_of_node(const LocalClusterSettings& settings, std::int64_t number) {
  std::vector<NodeMount> out = settings.mounts;
  std::ranges::copy(settings.of_node(number).mounts, std::back_inserter(out));
  return out;
}

void move_into_kubelet_directory(std::vector<NodeMount>& mounts,
                                 const std::string& node_directory) {
  const std::string link = kKubeletLink;
  const auto is_below = [&](const NodeMount& mount) {
    return cmdutil::normal_path(mount.target).starts_with(link + "/");
  };
  const auto is_at_link = [&](const NodeMount& mount) {
    return cmdutil::normal_path(mount.target) == link;
  };
  std::vector<NodeMount> moved;
  std::ranges::copy_if(mounts, std::back_inserter(moved), is_below);
  // Without the link, both paths need the mount. Version 0.1.0 made a directory in its place.
  std::error_code ec;
  const bool has_link =
      !fs::is_directory(fs::symlink_status(node_directory + "/root" + link, ec)) &&
      std::ranges::none_of(mounts, is_at_link);
  if (has_link) std::erase_if(mounts, is_below);
  for (NodeMount& mount : moved) {
    mount.target =
        node_directory + "/kubelet" + cmdutil::normal_path(mount.target).substr(link.size());
    mounts.push_back(std::move(mount));
  }
}

Result<void> allow_mount_point(const fs::path& target) {
  fs::path directory = target;
  while (directory.has_relative_path() && !cmdutil::path_exists(directory))
    directory = directory.parent_path();
  struct statvfs status {};
  if (directory == target || ::statvfs(directory.c_str(), &status) != 0 ||
      (status.f_flag & ST_RDONLY) == 0) {
    return {};
  }
  const UniqueFd covered(::open(directory.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!covered) return errno_error(errno, "failed to open " + directory.string());
  SKIFF_TRY(const std::vector<std::string> names, files::list(directory));
  const int r = sys::real_system().mount("tmpfs", directory.c_str(), "tmpfs", MS_NOSUID | MS_NODEV,
                                         "mode=755");
  if (r < 0) return errno_error(-r, "failed to mount " + directory.string());
  for (const std::string& name : names)
    SKIFF_CHECK(
        repeat_entry(fmt::format("/proc/self/fd/{}/{}", covered.get(), name), directory / name));
  return {};
}

Result<void> mount_node_directories(const std::string& directory) {
  SKIFF_CHECK(make_executable(directory + "/skiff"));
  SKIFF_TRY(const std::vector<std::string> names, files::list(directory));
  for (const std::string& name : names) {
    const std::string path = directory + "/" + name;
    struct statx status {};
    if (node_number(name) < 1 || ::statx(AT_FDCWD, path.c_str(), 0, 0, &status) != 0 ||
        (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0) {
      continue;
    }
    const int r =
        sys::real_system().mount(path.c_str(), path.c_str(), nullptr, MS_BIND | MS_REC, nullptr);
    if (r < 0 && r != -ENOENT) return errno_error(-r, "failed to mount " + path);
    if (r >= 0) allow_copied_images(path);
  }
  return {};
}

}  // namespace skiff::localcluster
