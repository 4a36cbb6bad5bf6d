#include "skiff/lib/linux/file_tree.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <cerrno>
#include <functional>
#include <memory>
#include <vector>

#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::sys {
namespace {

// An entry may be the mount point of a file system that does not respond.
constexpr int kCached = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC;

// Returns the type, mode, device and blocks of an entry.
bool cached_status(int directory, const char* name, struct stat& out) {
  struct statx found {};
  if (::statx(directory, name, kCached, STATX_TYPE | STATX_MODE | STATX_BLOCKS, &found) != 0)
    return false;
  out.st_mode = found.stx_mode;
  out.st_dev = makedev(found.stx_dev_major, found.stx_dev_minor);
  out.st_blocks = static_cast<blkcnt_t>(found.stx_blocks);
  return true;
}

std::uint64_t allocated_bytes(const struct stat& status) {
  constexpr std::uint64_t kBlockBytes = 512;
  return static_cast<std::uint64_t>(status.st_blocks) * kBlockBytes;
}

// Visits a tree depth-first, without recursion.
class TreeWalk {
 public:
  // Called for each entry; returns whether to descend into it.
  using Visit = std::function<bool(int directory, const char* name, const struct stat& status)>;
  // Called for a directory after its entries.
  using Leave = std::function<void(int directory, const char* name)>;

  TreeWalk(Visit visit, Leave leave) : visit_(std::move(visit)), leave_(std::move(leave)) {}

  // Returns the errno of the first directory that could not be read, or 0.
  int run(const std::string& path) {
    descend(AT_FDCWD, path.c_str());
    while (!levels_.empty()) {
      Level& level = levels_.back();
      if (level.pending.empty()) {
        ascend();
      } else if (!descend(level.fd.get(), level.pending.back().c_str())) {
        finish_subdirectory();
      }
    }
    return error_;
  }

 private:
  // Deeper levels are closed while the walk is below them, and reopened through "..".
  static constexpr std::size_t kMaxOpenLevels = 32;

  struct Level {
    UniqueFd fd;
    dev_t device = 0;
    ino_t inode = 0;
    std::vector<std::string> pending;  // subdirectories; the last is being visited
  };

  static bool open_level(int parent, const char* name, Level& out) {
    out.fd = UniqueFd(::openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
    struct stat status {};
    if (!out.fd || ::fstat(out.fd.get(), &status) != 0) return false;
    out.device = status.st_dev;
    out.inode = status.st_ino;
    return true;
  }

  bool descend(int parent, const char* name) {
    Level level;
    const bool opened = open_level(parent, name, level);
    const std::unique_ptr<DIR, int (*)(DIR*)> entries(
        opened ? ::fdopendir(::fcntl(level.fd.get(), F_DUPFD_CLOEXEC, 0)) : nullptr, ::closedir);
    if (!entries) {
      if (error_ == 0 && errno != ENOENT) error_ = errno;
      return false;
    }
    while (const dirent* entry = ::readdir(entries.get())) {
      const std::string_view child = entry->d_name;
      struct stat status {};
      if (child != "." && child != ".." && cached_status(level.fd.get(), entry->d_name, status) &&
          visit_(level.fd.get(), entry->d_name, status)) {
        level.pending.emplace_back(child);
      }
    }
    if (levels_.size() > kMaxOpenLevels) levels_.back().fd.reset();
    levels_.push_back(std::move(level));
    return true;
  }

  void ascend() {
    const UniqueFd child = std::move(levels_.back().fd);
    levels_.pop_back();
    if (levels_.empty()) return;
    if (Level& parent = levels_.back(); !parent.fd) {
      Level above;
      if (open_level(child.get(), "..", above) && above.device == parent.device &&
          above.inode == parent.inode) {
        parent.fd = std::move(above.fd);
      } else {
        levels_.resize(kMaxOpenLevels);  // the directory was moved
      }
    }
    finish_subdirectory();
  }

  void finish_subdirectory() {
    Level& level = levels_.back();
    leave_(level.fd.get(), level.pending.back().c_str());
    level.pending.pop_back();
  }

  Visit visit_;
  Leave leave_;
  std::vector<Level> levels_;
  int error_ = 0;
};

}  // namespace

bool is_mount_root(int directory, const char* name) {
  struct statx status {};
  constexpr unsigned kFields = STATX_TYPE | STATX_INO;
  if (::statx(directory, name, kCached | AT_EMPTY_PATH, kFields, &status) != 0) return false;
  if ((status.stx_attributes_mask & STATX_ATTR_MOUNT_ROOT) != 0 || !S_ISDIR(status.stx_mode))
    return (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
  // Before Linux 5.8. Renaming "." always fails, with EXDEV if the two are in different mounts.
  const std::string self = *name == '\0' ? "." : std::string(name) + "/.", parent = self + "/../.";
  if (::renameat(directory, self.c_str(), directory, parent.c_str()) != 0 && errno == EXDEV)
    return true;
  struct statx above {};  // the root of a detached mount is its own parent
  return ::statx(directory, parent.c_str(), kCached, kFields, &above) == 0 &&
         above.stx_ino == status.stx_ino && above.stx_dev_major == status.stx_dev_major &&
         above.stx_dev_minor == status.stx_dev_minor;
}

std::uint64_t file_usage(const std::string& path) {
  struct stat status {};
  return cached_status(AT_FDCWD, path.c_str(), status) ? allocated_bytes(status) : 0;
}

TreeUsage tree_usage(const std::string& path) {
  TreeUsage usage;
  struct stat top {};
  if (::stat(path.c_str(), &top) != 0) return usage;
  const auto count = [&](int, const char*, const struct stat& status) {
    if (status.st_dev != top.st_dev) return false;
    usage.bytes += allocated_bytes(status);
    ++usage.files;
    return S_ISDIR(status.st_mode);
  };
  TreeWalk(count, [](int, const char*) {}).run(path + "/.");
  return usage;
}

Result<void> remove_tree(const std::string& path) {
  int error = 0;
  const auto remove = [&](int directory, const char* name, int flags) {
    if (::unlinkat(directory, name, flags) != 0 && errno != ENOENT && error == 0) error = errno;
  };
  const auto visit = [&](int directory, const char* name, const struct stat& status) {
    // The directory may have become a mount point between its own visit and its opening.
    if (directory != AT_FDCWD && is_mount_root(directory, "")) return false;
    if (!S_ISDIR(status.st_mode)) {
      remove(directory, name, 0);
      return false;
    }
    if (is_mount_root(directory, name)) {
      if (error == 0) error = EBUSY;
      return false;
    }
    if ((status.st_mode & S_IRWXU) != S_IRWXU && ::geteuid() != 0) {
      // If this fails, so does the removal, which reports the error.
      std::ignore = ::fchmodat(directory, name, S_IRWXU, AT_SYMLINK_NOFOLLOW);
    }
    return true;
  };
  const auto leave = [&](int directory, const char* name) {
    remove(directory, name, AT_REMOVEDIR);
  };
  struct stat top {};
  if (::lstat(path.c_str(), &top) != 0) {
    if (errno != ENOENT && errno != ENOTDIR) error = errno;
  } else if (visit(AT_FDCWD, path.c_str(), top)) {
    const int unreadable = TreeWalk(visit, leave).run(path);
    leave(AT_FDCWD, path.c_str());
    if (error != 0 && unreadable != 0) error = unreadable;
  }
  if (error != 0) return errno_error(error, "failed to remove " + path);
  return {};
}

}  // namespace skiff::sys
