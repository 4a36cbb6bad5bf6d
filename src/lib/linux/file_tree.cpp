#include "skiff/lib/linux/file_tree.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "parallel_closer.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/parallel_removal.hpp"

namespace skiff::sys {
namespace {

// An entry may be the mount point of a file system that does not respond.
constexpr int kCached = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC;

// Returns the type, mode, device, links and blocks of an entry.
bool cached_status(int directory, const char* name, struct stat& out) {
  struct statx found {};
  constexpr unsigned kFields = STATX_TYPE | STATX_MODE | STATX_NLINK | STATX_BLOCKS;
  if (::statx(directory, name, kCached, kFields, &found) != 0) return false;
  out.st_nlink = found.stx_nlink;
  out.st_mode = found.stx_mode;
  out.st_dev = makedev(found.stx_dev_major, found.stx_dev_minor);
  out.st_blocks = static_cast<blkcnt_t>(found.stx_blocks);
  return true;
}

std::uint64_t allocated_bytes(const struct stat& status) {
  constexpr std::uint64_t kBlockBytes = 512;
  return static_cast<std::uint64_t>(status.st_blocks) * kBlockBytes;
}

// Visits a tree depth-first, without recursion. Its memory does not grow with the number of entries
// in a directory.
class TreeWalk {
 public:
  // Called for each entry; returns whether to descend into it.
  using Visit = std::function<bool(const TreeWalk& walk, int directory, const char* name)>;
  // Called for a directory after its entries.
  using Leave = std::function<void(int directory, const char* name)>;

  TreeWalk(Visit visit, Leave leave) : visit_(std::move(visit)), leave_(std::move(leave)) {}

  // Returns the errno of the first directory that could not be read, or 0.
  int run(const std::string& path) {
    descend(AT_FDCWD, path.c_str());
    while (!levels_.empty()) {
      Level& level = levels_.back();
      if (!level.pending.empty()) {
        if (!descend(level.fd.get(), level.pending.back().c_str())) finish_subdirectory();
      } else if (level.unread) {
        read_entries();
      } else {
        ascend();
      }
    }
    return error_;
  }

  // These three are for a Visit.
  int top() const { return levels_.front().fd.get(); }
  bool is_at_max_depth() const { return levels_.size() >= kMaxTreeDepth; }
  std::string path_of(const char* name) const {
    std::string path;
    for (std::size_t i = 0; i + 1 < levels_.size(); ++i) path += "/" + levels_[i].pending.back();
    return path.append("/").append(name);
  }

  // Whether a directory was read in parts. If entries were removed in between, tmpfs before Linux
  // 6.6 has skipped others.
  bool has_read_in_parts() const { return has_read_in_parts_; }

 private:
  // Deeper levels are closed while the walk is below them, and reopened through "..".
  static constexpr std::size_t kMaxOpenLevels = 32;
  // A level takes at most half of what the levels above it have left of these, but at least one.
  static constexpr std::size_t kMaxPending = 8192;
  static constexpr std::size_t kBufferBytes = 32768;

  struct Level {
    UniqueFd fd;
    dev_t device = 0;
    ino_t inode = 0;
    std::vector<std::string> pending;  // subdirectories; the last is being visited
    std::size_t max_pending = kMaxPending / 2;
    std::optional<off_t> unread = 0;  // the position of the entries that have not been visited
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
    if (!open_level(parent, name, level)) {
      record_error();
      return false;
    }
    if (!levels_.empty()) {
      const Level& above = levels_.back();
      const std::size_t taken = std::min(above.pending.capacity() / 2, above.max_pending - 1);
      level.max_pending = above.max_pending - taken;
    }
    if (levels_.size() > kMaxOpenLevels) levels_.back().fd.reset();
    levels_.push_back(std::move(level));
    return true;
  }

  void read_entries() {
    Level& level = levels_.back();
    const int directory = level.fd.get();
    off_t position = *std::exchange(level.unread, std::nullopt);
    if (position != 0 && ::lseek(directory, position, SEEK_SET) < 0) return record_error();
    // Not readdir(), whose stream takes six more system calls and a buffer for each directory.
    for (ssize_t size = 0, at = 0;;) {
      if (at == size) {
        at = 0;
        size = ::getdents64(directory, buffer_.get(), kBufferBytes);
        if (size < 0) record_error();
        if (size <= 0) return;
      }
      const auto* entry = reinterpret_cast<const dirent64*>(buffer_.get() + at);
      at += entry->d_reclen;
      // On 32 bits, ext4's positions are hashes that collide, and a seek goes to the first entry.
      const bool can_resume = std::exchange(position, entry->d_off) != entry->d_off;
      const std::string_view name = entry->d_name;
      if (name == "." || name == ".." || !visit_(*this, directory, entry->d_name)) continue;
      level.pending.emplace_back(name);
      if (can_resume && level.pending.size() >= level.max_pending) {
        level.unread = entry->d_off;
        has_read_in_parts_ = true;
        return;
      }
    }
  }

  void record_error() {
    if (error_ == 0 && errno != ENOENT) error_ = errno;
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
  std::unique_ptr<char[]> buffer_ = std::make_unique_for_overwrite<char[]>(kBufferBytes);
  std::vector<Level> levels_;
  int error_ = 0;
  bool has_read_in_parts_ = false;
};

// One pass over a tree, which removes what it can.
class TreeRemoval {
 public:
  // `closer` may be null.
  TreeRemoval(const std::string& path, ParallelCloser* closer) : closer_(closer) {
    if (!remove_or_enter(AT_FDCWD, path.c_str())) return;
    const auto leave = [this](int directory, const char* name) {
      remove_with_blocks(directory, name, AT_REMOVEDIR);
    };
    TreeWalk walk(std::bind_front(&TreeRemoval::visit, this), leave);
    const int unreadable = walk.run(path);
    leave(AT_FDCWD, path.c_str());
    if (error_ != 0 && unreadable != 0) error_ = unreadable;
    has_left_entries_ = has_left_entries_ || walk.has_read_in_parts();
  }

  int error() const { return error_; }
  bool needs_another_pass() const { return error_ != 0 && has_left_entries_ && changes_ > 0; }

 private:
  bool visit(const TreeWalk& walk, int directory, const char* name) {
    // The directory may have become a mount point between its own visit and its opening.
    if (is_mount_root(directory, "") || !remove_or_enter(directory, name)) return false;
    if (!walk.is_at_max_depth()) return true;
    has_left_entries_ = true;
    for (;;) {
      const std::string moved = fmt::format("deep-{}", names_tried_++);
      const int result = ::renameat(directory, name, walk.top(), moved.c_str());
      if (result != 0 && (errno == ENOTEMPTY || errno == EEXIST || errno == ENOTDIR)) continue;
      record_change(result);
      return false;
    }
  }

  // Returns true for a directory, whose entries must be removed first.
  bool remove_or_enter(int directory, const char* name) {
    struct stat status {};
    if (!cached_status(directory, name, status)) {
      if (errno != ENOTDIR) record_error(errno);
      return false;
    }
    if (S_ISREG(status.st_mode) && status.st_nlink == 1 && status.st_blocks > 0) {
      remove_with_blocks(directory, name, 0);
      return false;
    }
    if (!S_ISDIR(status.st_mode)) {
      record_change(::unlinkat(directory, name, 0));
      return false;
    }
    if (is_mount_root(directory, name)) {
      record_error(EBUSY);
      return false;
    }
    if ((status.st_mode & S_IRWXU) != S_IRWXU && ::geteuid() != 0) {
      // If this fails, so does the removal, which reports the error.
      std::ignore = ::fchmodat(directory, name, S_IRWXU, AT_SYMLINK_NOFOLLOW);
    }
    return true;
  }

  void remove_with_blocks(int directory, const char* name, int flags) {
    UniqueFd held;
    if (closer_ != nullptr) held.reset(::openat(directory, name, O_PATH | O_NOFOLLOW | O_CLOEXEC));
    const int result = ::unlinkat(directory, name, flags);
    record_change(result);
    if (result == 0 && held) closer_->add(std::move(held));
  }

  void record_change(int result) {
    if (result == 0) {
      ++changes_;
    } else {
      record_error(errno);
    }
  }

  void record_error(int number) {
    if (error_ == 0 && number != ENOENT) error_ = number;
  }

  ParallelCloser* closer_;
  int error_ = 0;
  std::uint64_t changes_ = 0, names_tried_ = 0;
  bool has_left_entries_ = false;
};

Result<void> remove_in_passes(const std::string& path, ParallelCloser* closer) {
  for (;;) {
    const TreeRemoval pass(path, closer);
    if (pass.error() == 0) return {};
    if (!pass.needs_another_pass()) return errno_error(pass.error(), "failed to remove " + path);
  }
}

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
  const auto count = [&](const TreeWalk& walk, int directory, const char* name) {
    struct stat status {};
    if (!cached_status(directory, name, status) || status.st_dev != top.st_dev) return false;
    usage.bytes += allocated_bytes(status);
    ++usage.files;
    return S_ISDIR(status.st_mode) && !walk.is_at_max_depth();
  };
  TreeWalk(count, [](int, const char*) {}).run(path + "/.");
  return usage;
}

void for_each_entry(const std::string& root, const EntryVisitor& visit) {
  const auto visit_path = [&](const TreeWalk& walk, int directory, const char* name) {
    const std::string path = walk.path_of(name);
    struct stat status {};
    return root.size() + path.size() < PATH_MAX &&
           ::fstatat(directory, name, &status, AT_SYMLINK_NOFOLLOW) == 0 && visit(path, status) &&
           S_ISDIR(status.st_mode);
  };
  TreeWalk(visit_path, [](int, const char*) {}).run(root + "/.");
}

Result<void> remove_tree(const std::string& path) { return remove_in_passes(path, nullptr); }

Result<void> remove_tree_in_parallel(const std::string& path) {
  // NFS and FUSE keep a name for a file that is open, so its directory could not be removed.
  struct statfs disk {};
  const std::string parent = path.substr(0, path.rfind('/') + 1) + ".";
  const bool is_ext4 = ::statfs(parent.c_str(), &disk) == 0 && disk.f_type == EXT4_SUPER_MAGIC;
  ParallelCloser closer;
  return remove_in_passes(path, is_ext4 ? &closer : nullptr);
}

}  // namespace skiff::sys
