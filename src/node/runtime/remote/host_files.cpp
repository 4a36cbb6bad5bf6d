#include "remote/host_files.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/openat2.h>
#include <sys/mount.h>
#include <sys/stat.h>

#include <filesystem>
#include <set>

#include "cri/files.hpp"
#include "shim/log_file.hpp"

namespace skiff::runtime::remote {
namespace {

namespace fs = std::filesystem;

Result<void> bind_by_descriptor(const std::string& source, const std::string& target) {
  const int opened =
      sys::real_system().open_at(AT_FDCWD, source.c_str(), O_PATH, 0, RESOLVE_NO_SYMLINKS);
  const UniqueFd fd(opened);
  struct stat st {};
  if (!fd || ::fstat(fd.get(), &st) != 0)
    return errno_error(fd ? errno : -opened, "failed to open the subPath " + source);
  const int created = S_ISDIR(st.st_mode) ? ::mkdir(target.c_str(), 0700)
                                          : ::mknod(target.c_str(), S_IFREG | 0600, 0);
  const std::string descriptor = fmt::format("/proc/self/fd/{}", fd.get());
  if (created != 0 || ::mount(descriptor.c_str(), target.c_str(), nullptr, MS_BIND, nullptr) != 0)
    return errno_error(errno, "failed to mount the subPath " + source);
  return {};
}

}  // namespace

Result<std::vector<Mount>> bind_sub_paths(const std::vector<Mount>& mounts,
                                          const std::string& directory) {
  SKIFF_CHECK(unbind_sub_paths(directory));
  std::vector<std::string> canonical;
  SKIFF_TRY(std::vector<Mount> out, resolve_mounts(mounts, canonical));
  for (std::size_t i = 0; i < out.size(); ++i) {
    if (out[i].sub_path.empty()) continue;
    const std::string target = fmt::format("{}/{}.mount", directory, i);
    SKIFF_CHECK(make_directories(directory, 0700));
    SKIFF_CHECK(bind_by_descriptor(out[i].host_path, target));
    out[i].host_path = target;
  }
  return out;
}

// Never removes recursively: what is below a mount point is the volume's data.
Result<void> unbind_sub_paths(const std::string& directory) {
  std::error_code ec;
  const std::vector<fs::path> entries(fs::directory_iterator(directory, ec),
                                      fs::directory_iterator());
  for (const fs::path& path : entries) {
    if (path.extension() != ".mount") {
      SKIFF_CHECK(unbind_sub_paths(path));
      continue;
    }
    ::umount2(path.c_str(), MNT_DETACH | UMOUNT_NOFOLLOW);  // else the removal fails
    if (::remove(path.c_str()) != 0 && errno != ENOENT)
      return errno_error(errno, "failed to unmount " + path.string());
  }
  ::rmdir(directory.c_str());
  return {};
}

Result<bool> rotate_log(const ContainerStatus& container, WallTime now) {
  const fs::path path = container.log_path;
  std::error_code ec;
  const std::uintmax_t size = fs::file_size(path, ec);
  if (ec) return ec == std::errc::no_such_file_or_directory;
  if (size < container.config.log_max_bytes) return false;
  const std::string prefix = path.string() + ".";
  const std::chrono::nanoseconds time = now.time_since_epoch();
  fs::rename(path, prefix + shim::rotation_suffix(time.count()), ec);
  if (ec) return errno_error(ec.value(), "failed to rotate " + path.string());
  std::set<std::string> rotated;  // oldest first
  for (const auto& entry : fs::directory_iterator(path.parent_path(), ec)) {
    if (entry.path().string().starts_with(prefix)) rotated.insert(entry.path());
  }
  // The limit includes the file that is being written.
  while (rotated.size() >= std::max(container.config.log_max_files, 2U))
    ::unlink(rotated.extract(rotated.begin()).value().c_str());
  return true;
}

}  // namespace skiff::runtime::remote
