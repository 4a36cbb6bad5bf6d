#include "skiff/node/kubelet/memory_dir.hpp"

#include <linux/magic.h>
#include <sys/mount.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "volumes/layout.hpp"

namespace skiff::kubelet {
namespace {

std::string pods_in_memory(const std::string& memory_dir) { return memory_dir + "/pods/"; }
std::string pods_on_disk(const std::string& memory_dir) { return memory_dir + ".disk/"; }

Result<bool> has_memory_file_system(const std::string& path) {
  struct statfs status {};
  if (::statfs(path.c_str(), &status) != 0) return errno_error(errno, "statfs " + path);
  const auto type = static_cast<std::uint32_t>(status.f_type);
  return type == TMPFS_MAGIC || type == RAMFS_MAGIC;
}

// The tmpfs would hide them, so that they could be neither updated nor removed.
Result<void> move_pods_aside(const std::string& memory_dir) {
  SKIFF_TRY(const std::vector<std::string> uids, files::list(pods_in_memory(memory_dir)));
  for (const std::string& uid : uids) {
    const std::string from = pods_in_memory(memory_dir) + uid;
    const std::string to = pods_on_disk(memory_dir) + uid;
    SKIFF_CHECK(make_directory(pods_on_disk(memory_dir), 0700, -1));
    SKIFF_CHECK(sys::remove_tree(to));  // an older copy, from before a rollback and a reboot
    if (::rename(from.c_str(), to.c_str()) != 0) return errno_error(errno, "rename " + from);
  }
  return {};
}

}  // namespace

Result<void> mount_memory_dir(const std::string& memory_dir) {
  SKIFF_CHECK(make_directory(memory_dir, 0700, -1));
  SKIFF_TRY(const bool in_memory, has_memory_file_system(memory_dir));
  if (!in_memory) {
    SKIFF_CHECK(move_pods_aside(memory_dir));
    const auto mount_with = [&](const char* options) {
      return ::mount("tmpfs", memory_dir.c_str(), "tmpfs", MS_NOSUID | MS_NODEV, options) == 0;
    };
    // noswap needs Linux 6.4, and is refused in a user namespace.
    if (!mount_with("mode=700,noswap") && !mount_with("mode=700")) {
      return errno_error(errno, "failed to mount a tmpfs on " + memory_dir);
    }
  }
  SKIFF_TRY(const std::vector<std::string> uids, files::list(pods_on_disk(memory_dir)));
  for (const std::string& uid : uids) {
    SKIFF_CHECK(link_volume(pods_on_disk(memory_dir) + uid, pods_in_memory(memory_dir)));
  }
  return {};
}

std::size_t count_pods_on_disk(const std::string& memory_dir) {
  return files::list_or_empty(pods_on_disk(memory_dir)).size();
}

Result<void> remove_pod_from_disk(const std::string& memory_dir, const std::string& uid) {
  const std::string path = pods_on_disk(memory_dir) + uid;
  if (::access(path.c_str(), F_OK) != 0) return {};
  // The link first: the next start makes it again if the removal is interrupted.
  const std::string link = pods_in_memory(memory_dir) + uid;
  if (::unlink(link.c_str()) != 0 && errno != ENOENT) return errno_error(errno, "unlink " + link);
  return sys::remove_tree(path);
}

}  // namespace skiff::kubelet
