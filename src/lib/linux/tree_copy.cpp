#include "skiff/lib/linux/tree_copy.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/limits.h>
#include <sys/ioctl.h>
#include <sys/sendfile.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <memory>

#include "copy_shortcut.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/system.hpp"
#include "walk_state.hpp"

namespace skiff::sys {
namespace {

constexpr std::size_t kMaxCopyDepth = 1000;  // each level takes two descriptors and a stack frame
// An archive has a tree below directories of its own.
constexpr std::size_t kMaxWrittenDepth = kMaxCopyDepth + 8;
// Of one file, with their names. libarchive reads no header of more than 1 MiB.
constexpr std::size_t kMaxXattrBytes = 192U << 10U;

UniqueFd open_directory_at(int parent, const std::string& name) {
  return UniqueFd(::openat(parent, name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
}

bool is_plain_name(std::string_view name) { return !name.empty() && name != "." && name != ".."; }

Error create_error(const std::string& path) {
  const int error = errno;
  return errno_error(error, "failed to create " + path);
}

Error read_error(const std::string& path) {
  const int error = errno;
  return errno_error(error, "failed to read " + path);
}

// The file system may not support the attribute, or one of its size. That must not cost the user
// all other files; but an image layer is wrong without those of overlayfs.
Result<void> set_xattr(int fd, const std::string& path, const std::string& key,
                       const std::string& value) {
  if (::fsetxattr(fd, key.c_str(), value.data(), value.size(), 0) == 0) return {};
  const int number = errno;
  const Error error = errno_error(number, "failed to set the attribute " + key + " of " + path);
  if (number == EIO || key.starts_with("trusted.overlay.") || key.starts_with("user.overlay."))
    return error;
  log::warn("files", "leaving out an extended attribute", {{"error", error}});
  return {};
}

// `fd` is the entry itself if it is a regular file or a directory.
Result<void> set_metadata(int parent, const std::string& name, int fd, const TreeEntry& entry) {
  // The owner comes first, because changing it clears set-user-ID and capabilities.
  const bool is_open = fd >= 0;
  if ((is_open
           ? ::fchown(fd, entry.uid, entry.gid)
           : ::fchownat(parent, name.c_str(), entry.uid, entry.gid, AT_SYMLINK_NOFOLLOW)) != 0) {
    if (errno != EINVAL) return create_error(entry.path);
    return invalid(
        fmt::format("failed to create {}: its owner {}:{} needs the uidmap package and ranges in "
                    "/etc/subuid and /etc/subgid",
                    entry.path, entry.uid, entry.gid));
  }
  for (const auto& [key, value] : entry.xattrs) SKIFF_CHECK(set_xattr(fd, entry.path, key, value));
  const timespec times[2] = {entry.modified, entry.modified};
  const mode_t mode = entry.mode & 07777U;
  const bool is_set =
      is_open ? ::fchmod(fd, mode) == 0 && ::futimens(fd, times) == 0
              : (S_ISLNK(entry.mode) || ::fchmodat(parent, name.c_str(), mode, 0) == 0) &&
                    ::utimensat(parent, name.c_str(), times, AT_SYMLINK_NOFOLLOW) == 0;
  return is_set ? Result<void>() : create_error(entry.path);
}

Result<void> read_xattrs(int fd, TreeEntry& entry) {
  const ssize_t size = ::flistxattr(fd, nullptr, 0);
  if (size == 0 || (size < 0 && errno == ENOTSUP)) return {};
  std::string names(XATTR_LIST_MAX, '\0');
  const ssize_t listed = ::flistxattr(fd, names.data(), names.size());
  if (listed < 0) return read_error(entry.path);
  names.resize(static_cast<std::size_t>(listed));
  std::size_t total = 0;
  for (const std::string_view name : split(names, '\0')) {
    // Security modules label new files themselves.
    if (name.empty() || (name.starts_with("security.") && name != "security.capability")) continue;
    std::string value(XATTR_SIZE_MAX, '\0');
    const ssize_t got = ::fgetxattr(fd, std::string(name).c_str(), value.data(), value.size());
    if (got < 0 && errno == ENODATA) continue;
    if (got < 0) return read_error(entry.path);
    total += 3 * name.size() + static_cast<std::size_t>(got);  // an archive escapes the name
    if (total > kMaxXattrBytes)
      return invalid("failed to read " + entry.path + ": its extended attributes are too large");
    entry.xattrs[std::string(name)] = value.substr(0, static_cast<std::size_t>(got));
  }
  return {};
}

TreeEntry entry_from_status(std::string path, const struct statx& s) {
  TreeEntry entry;
  entry.path = std::move(path);
  entry.mode = s.stx_mode;
  entry.uid = s.stx_uid;
  entry.gid = s.stx_gid;
  entry.modified = {s.stx_mtime.tv_sec, static_cast<long>(s.stx_mtime.tv_nsec)};
  entry.size = S_ISREG(entry.mode) ? static_cast<off_t>(s.stx_size) : 0;
  entry.device = makedev(s.stx_rdev_major, s.stx_rdev_minor);
  return entry;
}

// Opens the regular file or directory that `found` is a handle of. Its name may by now be that of a
// device, which must not be opened.
UniqueFd reopen_entry(int found, mode_t mode, int parent, const std::string& name) {
  if (S_ISDIR(mode)) return open_directory_at(found, ".");
  constexpr int kFlags = O_RDONLY | O_NONBLOCK | O_CLOEXEC;
  // The first attempt asks the holder of a write lease, such as a file server, to give it up.
  constexpr int kLeaseAttempts = 100;
  for (int attempt = 1;; ++attempt) {
    UniqueFd fd(::open(fmt::format("/proc/thread-self/fd/{}", found).c_str(), kFlags));
    if (!fd && errno == ENOENT) fd.reset(::openat(parent, name.c_str(), kFlags | O_NOFOLLOW));
    if (fd || errno != EWOULDBLOCK || attempt == kLeaseAttempts) return fd;
    ::usleep(10'000);
  }
}

Result<void> list_directory(int fd, const std::string& path, SortedNames& names) {
  const std::unique_ptr<DIR, int (*)(DIR*)> entries(::fdopendir(::fcntl(fd, F_DUPFD_CLOEXEC, 0)),
                                                    ::closedir);
  if (!entries) return read_error(path);
  for (;;) {
    errno = 0;
    const dirent* found = ::readdir(entries.get());
    if (found == nullptr) return errno == 0 ? Result<void>() : read_error(path);
    if (is_plain_name(found->d_name)) SKIFF_CHECK(names.add(found->d_name));
  }
}

class TreeReader {
 public:
  // Offered each file that may be shared. Returns false if it must be visited instead.
  using Share =
      std::function<Result<bool>(const std::string& path, int directory, const std::string& name)>;
  // The same for each regular file that is no hard link, before it is opened.
  using Take = std::function<bool(const std::string& path, const struct statx& status)>;

  TreeReader(const std::string& root, const TreeFilter& filter, TreeVisitor visit, Share share,
             Take take)
      : root_(root),
        filter_(filter),
        visit_(std::move(visit)),
        share_(std::move(share)),
        take_(std::move(take)),
        names_(root),
        linked_(root) {}

  Result<void> run() {
    const UniqueFd fd(::open(root_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!fd) return read_error(root_);
    return read_directory(fd.get(), 0);
  }

 private:
  Result<void> read_directory(int fd, std::size_t depth) {
    if (depth > kMaxCopyDepth) return invalid("failed to read " + path_ + ": nested too deeply");
    SortedNames names(names_);
    SKIFF_CHECK(list_directory(fd, path_, names));
    for (const std::size_t prefix = path_.size();; path_.resize(prefix)) {
      SKIFF_TRY(const std::optional<std::string> name, names.next());
      if (!name) return {};
      path_ += *name;
      SKIFF_TRY(const UniqueFd directory, read_entry(fd, *name, path_));
      path_ += '/';
      if (directory) SKIFF_CHECK(read_directory(directory.get(), depth + 1));
    }
  }

  // Returns the entry if it is a directory whose content is wanted.
  Result<UniqueFd> read_entry(int parent, const std::string& name, const std::string& path) {
    UniqueFd found(::openat(parent, name.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
    struct statx s {};
    if (!found || ::statx(found.get(), "", AT_EMPTY_PATH, kStatusFields, &s) != 0) {
      if (errno == ENOENT) return UniqueFd();  // a temporary file is gone
      return read_error(path);
    }
    if (S_ISSOCK(s.stx_mode)) return UniqueFd();
    TreeEntry entry = entry_from_status(path, s);
    if (S_ISLNK(entry.mode)) {
      const int r = sys::real_system().read_link(found.get(), "", entry.link_target);
      if (r < 0) return errno_error(-r, "failed to read " + path);
    }
    SKIFF_TRY(const Transfer transfer, filter_(entry));
    if (transfer == Transfer::skip) return UniqueFd();
    if ((s.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0) {
      return Error{Code::conflict, "failed to copy " + path + ": it is a mount point; unmount it"};
    }
    if (transfer == Transfer::share && share_ && !S_ISDIR(entry.mode)) {
      SKIFF_TRY(const bool shared, share_(path, parent, name));
      if (shared) return UniqueFd();
    }
    if (S_ISREG(entry.mode) && s.stx_nlink > 1) {
      SKIFF_TRY(entry.hard_link_target,
                linked_.find_or_add(makedev(s.stx_dev_major, s.stx_dev_minor), s.stx_ino, path));
    }
    if (!entry.hard_link_target.empty() || (!S_ISREG(entry.mode) && !S_ISDIR(entry.mode))) {
      SKIFF_CHECK(visit_(entry, -1));
      return UniqueFd();
    }
    if (S_ISREG(entry.mode) && take_ && take_(path, s)) return UniqueFd();
    UniqueFd fd = reopen_entry(found.get(), entry.mode, parent, name);
    if (!fd && errno == ENOENT && S_ISDIR(entry.mode)) return UniqueFd();
    if (!fd) return read_error(path);
    found.reset();
    SKIFF_CHECK(read_xattrs(fd.get(), entry));
    SKIFF_CHECK(visit_(entry, fd.get()));
    if (!S_ISDIR(entry.mode)) fd.reset();
    return fd;
  }

  const std::string& root_;
  const TreeFilter& filter_;
  TreeVisitor visit_;
  Share share_;       // may be empty
  Take take_;         // may be empty
  std::string path_;  // of the current entry
  SpillBuffer names_;
  LinkedFiles linked_;
};

}  // namespace

Result<void> copy_content(int from, int to, const TreeEntry& entry) {
  if (entry.size == 0 || ::ioctl(to, FICLONE, from) == 0) return {};
  off_t at = 0;
  while (at < entry.size) {
    at = ::lseek(from, at, SEEK_DATA);
    if (at < 0 && errno == ENXIO) break;  // only a hole is left
    const off_t end = at < 0 ? at : ::lseek(from, at, SEEK_HOLE);
    if (end < 0 || ::lseek(to, at, SEEK_SET) < 0) return read_error(entry.path);
    while (at < end) {
      const ssize_t sent = ::sendfile(to, from, &at, clamp_size(end - at));
      if (sent == 0) errno = EIO;
      if (sent <= 0) return create_error(entry.path);
    }
  }
  if (at == entry.size) return {};
  return ::ftruncate(to, entry.size) == 0 ? Result<void>() : create_error(entry.path);
}

Result<TreeWriter> TreeWriter::open(const std::string& root) {
  UniqueFd fd = open_directory_at(AT_FDCWD, root);
  if (!fd) return read_error(root);
  TreeWriter writer;
  writer.open_.push_back({TreeEntry(), std::move(fd)});
  return writer;
}

Result<std::string> TreeWriter::enter_parent(const std::string& path) {
  const std::size_t slash = path.rfind('/');
  const std::string parent = slash == std::string::npos ? "" : path.substr(0, slash);
  const std::string name = path.substr(slash + 1);
  while (open_.size() > 1 && open_.back().entry.path != parent) SKIFF_CHECK(leave_directory());
  if (slash != 0 && open_.back().entry.path == parent && is_plain_name(name)) return name;
  return invalid("failed to create " + path + ": it is not in a directory that was just created");
}

// The metadata comes last, because new entries change the time and inherit the group and ACL.
Result<void> TreeWriter::leave_directory() {
  const OpenDirectory directory = std::move(open_.back());
  open_.pop_back();
  const std::string name = directory.entry.path.substr(directory.entry.path.rfind('/') + 1);
  return set_metadata(open_.back().fd.get(), name, directory.fd.get(), directory.entry);
}

Result<void> TreeWriter::add_hard_link(const TreeEntry& entry, const std::string& name) {
  const Error refused = invalid("failed to create " + entry.path + ": it is a hard link to " +
                                entry.hard_link_target + ", which is not an earlier file");
  const UniqueFd directory = open_parent_below(open_.front().fd.get(), entry.hard_link_target);
  const std::string target = entry.hard_link_target.substr(entry.hard_link_target.rfind('/') + 1);
  struct stat status {};
  if (::fstatat(directory.get(), target.c_str(), &status, AT_SYMLINK_NOFOLLOW) != 0 ||
      !S_ISREG(status.st_mode)) {
    return refused;
  }
  if (::linkat(directory.get(), target.c_str(), open_.back().fd.get(), name.c_str(), 0) == 0)
    return {};
  return create_error(entry.path);
}

Result<void> TreeWriter::add(const TreeEntry& entry,
                             const std::function<Result<void>(int fd)>& fill) {
  SKIFF_TRY(const std::string name, enter_parent(entry.path));
  if (!entry.hard_link_target.empty()) return add_hard_link(entry, name);
  const int parent = open_.back().fd.get();
  UniqueFd fd;
  if (S_ISDIR(entry.mode)) {
    if (open_.size() > kMaxWrittenDepth) return invalid(entry.path + " is nested too deeply");
    if (::mkdirat(parent, name.c_str(), 0700) == 0) fd = open_directory_at(parent, name);
    if (!fd) return create_error(entry.path);
    open_.push_back({entry, std::move(fd)});
    return {};
  }
  if (S_ISREG(entry.mode)) {
    fd.reset(::openat(parent, name.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!fd) return create_error(entry.path);
    SKIFF_CHECK(fill(fd.get()));
  } else if (S_ISLNK(entry.mode)
                 ? ::symlinkat(entry.link_target.c_str(), parent, name.c_str()) != 0
                 : ::mknodat(parent, name.c_str(), entry.mode & S_IFMT, entry.device) != 0) {
    return create_error(entry.path);
  }
  return set_metadata(parent, name, fd.get(), entry);
}

Result<bool> TreeWriter::add_shared(const std::string& path, int directory,
                                    const std::string& name) {
  SKIFF_TRY(const std::string own_name, enter_parent(path));
  if (::linkat(directory, name.c_str(), open_.back().fd.get(), own_name.c_str(), 0) == 0)
    return true;
  if (errno == EXDEV || errno == EMLINK || errno == EPERM) return false;
  return create_error(path);
}

Result<void> TreeWriter::add_moved(const TreeEntry& entry, int directory, const std::string& name,
                                   const std::function<Result<void>(int fd)>& change) {
  SKIFF_TRY(const std::string own_name, enter_parent(entry.path));
  const int parent = open_.back().fd.get();
  if (struct stat status{}; ::fstatat(parent, own_name.c_str(), &status, AT_SYMLINK_NOFOLLOW) == 0)
    return errno_error(EEXIST, "failed to create " + entry.path);
  const UniqueFd fd(::openat(directory, name.c_str(), O_WRONLY | O_NOFOLLOW | O_CLOEXEC));
  if (!fd || ::renameat(directory, name.c_str(), parent, own_name.c_str()) != 0)
    return create_error(entry.path);
  SKIFF_CHECK(change(fd.get()));
  return set_metadata(parent, own_name, fd.get(), entry);
}

Result<void> TreeWriter::finish() {
  while (open_.size() > 1) SKIFF_CHECK(leave_directory());
  return {};
}

UniqueFd open_parent_below(int root, std::string_view path) {
  const std::vector<std::string_view> parts = split(path, '/');
  if (!std::ranges::all_of(parts, is_plain_name)) return {};
  UniqueFd directory = open_directory_at(root, ".");
  for (std::size_t i = 0; directory && i + 1 < parts.size(); ++i) {
    directory = open_directory_at(directory.get(), std::string(parts[i]));
  }
  return directory;
}

Result<TreeEntry> describe_directory(int fd, std::string path) {
  struct statx s {};
  if (::statx(fd, "", AT_EMPTY_PATH, STATX_BASIC_STATS, &s) != 0) return read_error(path);
  TreeEntry entry = entry_from_status(std::move(path), s);
  SKIFF_CHECK(read_xattrs(fd, entry));
  return entry;
}

Result<void> walk_tree(const std::string& root, const TreeFilter& filter,
                       const TreeVisitor& visit) {
  return TreeReader(root, filter, visit, nullptr, nullptr).run();
}

Result<void> copy_tree(const std::string& from, const std::string& to, const TreeFilter& filter) {
  return copy_tree_with(from, to, filter, nullptr);
}

Result<void> copy_tree_with(const std::string& from, const std::string& to,
                            const TreeFilter& filter, CopyShortcut* shortcut) {
  if (::mkdir(to.c_str(), 0700) != 0 && errno != EEXIST) return create_error(to);
  SKIFF_TRY(TreeWriter writer, TreeWriter::open(to));
  struct statx offered {};  // the last regular file
  const auto take = [&](const std::string& path, const struct statx& status) {
    offered = status;
    return shortcut != nullptr && shortcut->take(path, status, writer);
  };
  const auto copy = [&](const TreeEntry& entry, int source) {
    return writer.add(entry, [&](int fd) -> Result<void> {
      SKIFF_CHECK(copy_content(source, fd, entry));
      if (shortcut != nullptr) shortcut->copied(entry.path, offered, fd);
      return {};
    });
  };
  const auto share = std::bind_front(&TreeWriter::add_shared, &writer);
  SKIFF_CHECK(TreeReader(from, filter, copy, share, take).run());
  return writer.finish();
}

}  // namespace skiff::sys
