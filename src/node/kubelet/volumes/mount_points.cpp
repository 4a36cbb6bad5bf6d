#include "volumes/mount_points.hpp"

#include <algorithm>
#include <filesystem>

#include "skiff/lib/linux/system.hpp"

namespace skiff::kubelet {
namespace {

// Resolves symlinks as the mount table does, but not in the last component, which may be a hung
// mount.
std::string real_path(const std::string& path) {
  std::error_code ec;
  const std::filesystem::path given(path);
  return (std::filesystem::weakly_canonical(given.parent_path(), ec) / given.filename()).string();
}

}  // namespace

std::vector<std::string> mounts_at(const std::string& path) {
  std::vector<std::string> out;
  std::string text;
  if (sys::real_system().read_file("/proc/self/mountinfo", text, 64 << 20) < 0) return out;
  const std::string real = real_path(path);
  for (sys::MountEntry& mount : sys::parse_mountinfo(text)) {
    const std::string& point = mount.mount_point;
    if (point == real || point.starts_with(real + "/")) out.push_back(std::move(mount.mount_point));
  }
  return out;
}

bool is_mounted(const std::string& path) {
  const std::vector<std::string> points = mounts_at(path);
  return std::find(points.begin(), points.end(), real_path(path)) != points.end();
}

Result<void> check_nothing_mounted(const std::string& path) {
  const std::vector<std::string> points = mounts_at(path);
  if (points.empty()) return {};
  return Error{Code::conflict, "a file system is still mounted on " + points.front()};
}

}  // namespace skiff::kubelet
