// Uses libfuse's low-level API. The high-level one passes paths, in which the host or another node
// could replace a directory with a symbolic link.
#include "nodes/squash_mount.hpp"

#define FUSE_USE_VERSION 35

#include <dirent.h>
#include <fcntl.h>
#include <fuse3/fuse_lowlevel.h>
#include <grp.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cstring>
#include <map>
#include <optional>

#include <fmt/format.h>
#include <memory>
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/users.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::localcluster {
namespace {

constexpr std::uint32_t kMaxFuseWrite = 128 * 1024;
constexpr mode_t kAllowedModeBits = 01777;  // a set-user-ID program would run as the owner
constexpr int kAllowedOpenFlags = O_ACCMODE | O_APPEND | O_SYNC | O_TRUNC;

// Holds an O_PATH descriptor for each inode that the kernel knows. No operation follows a symbolic
// link, so no request leads out of the directory.
class InodeTable {
 public:
  explicit InodeTable(UniqueFd root) { inodes_[FUSE_ROOT_ID] = {std::move(root), {}, 1}; }

  int descriptor(fuse_ino_t id) const {
    const auto found = inodes_.find(id);
    return found == inodes_.end() ? -1 : found->second.fd.get();
  }

  fuse_ino_t add_lookup(UniqueFd fd, const struct stat& file) {
    const auto [known, is_new] = ids_.try_emplace({file.st_dev, file.st_ino}, next_id_++);
    if (is_new) inodes_[known->second] = {std::move(fd), known->first, 0};
    ++inodes_[known->second].lookups;
    return known->second;
  }

  void forget(fuse_ino_t id, std::uint64_t lookups) {
    const auto found = inodes_.find(id);
    if (found == inodes_.end() || (found->second.lookups -= lookups) > 0) return;
    ids_.erase(found->second.file);
    inodes_.erase(found);
  }

 private:
  using FileId = std::pair<dev_t, ino_t>;
  struct Inode {
    UniqueFd fd;
    FileId file;
    std::uint64_t lookups = 0;
  };
  std::map<fuse_ino_t, Inode> inodes_;
  std::map<FileId, fuse_ino_t> ids_;
  fuse_ino_t next_id_ = FUSE_ROOT_ID + 1;
};

// The file system's operations. Each replies to its request exactly once.
namespace squash {

InodeTable& inodes(fuse_req_t req) { return *static_cast<InodeTable*>(fuse_req_userdata(req)); }
int fd_of(fuse_req_t req, fuse_ino_t inode) { return inodes(req).descriptor(inode); }
// The kernel keeps an open file's descriptor as its handle until it sends a release.
int fd_of(const fuse_file_info* file) { return static_cast<int>(file->fh); }
// A path for calls that do not take an O_PATH descriptor.
std::string path_of(int fd) { return fmt::format("/proc/self/fd/{}", fd); }

void reply_error(fuse_req_t req, int error) { fuse_reply_err(req, error); }
// `result` is that of a system call.
void reply_status(fuse_req_t req, int result) { fuse_reply_err(req, result < 0 ? errno : 0); }

// Like fstat(), with the caller as the owner.
int stat_for_caller(fuse_req_t req, int fd, struct stat& out) {
  const int result = ::fstat(fd, &out);
  out.st_uid = fuse_req_ctx(req)->uid;
  out.st_gid = fuse_req_ctx(req)->gid;
  return result;
}

// `fd` is the result of opening a file with O_PATH. On failure, errno has the cause.
std::optional<fuse_entry_param> add_entry(fuse_req_t req, UniqueFd fd) {
  fuse_entry_param entry{};
  if (!fd || stat_for_caller(req, fd.get(), entry.attr) != 0) return std::nullopt;
  entry.ino = inodes(req).add_lookup(std::move(fd), entry.attr);
  return entry;
}

void init(void* /*inodes*/, fuse_conn_info* connection) {
  connection->want &= FUSE_CAP_AUTO_INVAL_DATA;
  connection->max_write = kMaxFuseWrite;
}

void lookup(fuse_req_t req, fuse_ino_t parent, const char* name) {
  UniqueFd fd(::openat(fd_of(req, parent), name, O_PATH | O_NOFOLLOW | O_CLOEXEC));
  const auto entry = add_entry(req, std::move(fd));
  if (!entry) return reply_error(req, errno);
  fuse_reply_entry(req, &*entry);
}

void forget(fuse_req_t req, fuse_ino_t inode, std::uint64_t lookups) {
  inodes(req).forget(inode, lookups);
  fuse_reply_none(req);
}

void getattr(fuse_req_t req, fuse_ino_t inode, fuse_file_info* /*file*/) {
  struct stat attributes {};
  if (stat_for_caller(req, fd_of(req, inode), attributes) != 0) return reply_error(req, errno);
  fuse_reply_attr(req, &attributes, 0);
}

void setattr(fuse_req_t req, fuse_ino_t inode, struct stat* to, int fields, fuse_file_info* file) {
  const auto has = [&](int field) { return (fields & field) != 0; };
  const std::string path = path_of(fd_of(req, inode));
  if (has(FUSE_SET_ATTR_MODE) && ::chmod(path.c_str(), to->st_mode & kAllowedModeBits) != 0)
    return reply_error(req, errno);
  if (has(FUSE_SET_ATTR_SIZE)) {
    const int result = file != nullptr ? ::ftruncate(fd_of(file), to->st_size)
                                       : ::truncate(path.c_str(), to->st_size);
    if (result != 0) return reply_error(req, errno);
  }
  const auto time = [&](int set, int now, timespec given) {
    if (!has(set)) return timespec{0, UTIME_OMIT};
    return has(now) ? timespec{0, UTIME_NOW} : given;
  };
  const timespec times[] = {time(FUSE_SET_ATTR_ATIME, FUSE_SET_ATTR_ATIME_NOW, to->st_atim),
                            time(FUSE_SET_ATTR_MTIME, FUSE_SET_ATTR_MTIME_NOW, to->st_mtim)};
  if (::utimensat(AT_FDCWD, path.c_str(), times, 0) != 0) return reply_error(req, errno);
  getattr(req, inode, file);
}

void readlink(fuse_req_t req, fuse_ino_t inode) {
  char target[PATH_MAX + 1] = {};
  if (::readlinkat(fd_of(req, inode), "", target, PATH_MAX) < 0) return reply_error(req, errno);
  fuse_reply_readlink(req, target);
}

void mknod(fuse_req_t req, fuse_ino_t parent, const char* name, mode_t mode, dev_t /*device*/) {
  if (S_ISCHR(mode) || S_ISBLK(mode)) return reply_error(req, EPERM);
  mode &= S_IFMT | kAllowedModeBits;
  if (::mknodat(fd_of(req, parent), name, mode, 0) != 0) return reply_error(req, errno);
  lookup(req, parent, name);
}

void mkdir(fuse_req_t req, fuse_ino_t parent, const char* name, mode_t mode) {
  if (::mkdirat(fd_of(req, parent), name, mode & kAllowedModeBits) != 0)
    return reply_error(req, errno);
  lookup(req, parent, name);
}

template <int kFlags>
void remove_entry(fuse_req_t req, fuse_ino_t parent, const char* name) {
  reply_status(req, ::unlinkat(fd_of(req, parent), name, kFlags));
}

void symlink(fuse_req_t req, const char* target, fuse_ino_t parent, const char* name) {
  if (::symlinkat(target, fd_of(req, parent), name) != 0) return reply_error(req, errno);
  lookup(req, parent, name);
}

void rename(fuse_req_t req, fuse_ino_t parent, const char* name, fuse_ino_t new_parent,
            const char* new_name, unsigned flags) {
  reply_status(req, ::renameat2(fd_of(req, parent), name, fd_of(req, new_parent), new_name, flags));
}

void link(fuse_req_t req, fuse_ino_t inode, fuse_ino_t parent, const char* name) {
  const std::string from = path_of(fd_of(req, inode));
  if (::linkat(AT_FDCWD, from.c_str(), fd_of(req, parent), name, AT_SYMLINK_FOLLOW) != 0)
    return reply_error(req, errno);
  lookup(req, parent, name);
}

void open(fuse_req_t req, fuse_ino_t inode, fuse_file_info* file) {
  const std::string path = path_of(fd_of(req, inode));
  const int fd = ::open(path.c_str(), (file->flags & kAllowedOpenFlags) | O_CLOEXEC);
  if (fd < 0) return reply_error(req, errno);
  file->fh = static_cast<std::uint64_t>(fd);
  fuse_reply_open(req, file);
}

void create(fuse_req_t req, fuse_ino_t parent, const char* name, mode_t mode,
            fuse_file_info* file) {
  const int flags = (file->flags & (kAllowedOpenFlags | O_EXCL)) | O_CREAT | O_NOFOLLOW | O_CLOEXEC;
  UniqueFd fd(::openat(fd_of(req, parent), name, flags, mode & kAllowedModeBits));
  if (!fd) return reply_error(req, errno);
  const std::string path = path_of(fd.get());
  const auto entry = add_entry(req, UniqueFd(::open(path.c_str(), O_PATH | O_CLOEXEC)));
  if (!entry) return reply_error(req, errno);
  file->fh = static_cast<std::uint64_t>(fd.release());
  fuse_reply_create(req, &*entry, file);
}

void read(fuse_req_t req, fuse_ino_t, std::size_t size, off_t offset, fuse_file_info* file) {
  std::string data(size, '\0');
  const ssize_t n = ::pread(fd_of(file), data.data(), size, offset);
  if (n < 0) return reply_error(req, errno);
  fuse_reply_buf(req, data.data(), static_cast<std::size_t>(n));
}

void write(fuse_req_t req, fuse_ino_t, const char* data, std::size_t size, off_t offset,
           fuse_file_info* file) {
  const ssize_t n = ::pwrite(fd_of(file), data, size, offset);
  if (n < 0) return reply_error(req, errno);
  fuse_reply_write(req, static_cast<std::size_t>(n));
}

void release(fuse_req_t req, fuse_ino_t, fuse_file_info* file) {
  reply_status(req, ::close(fd_of(file)));
}

void fsync(fuse_req_t req, fuse_ino_t, int /*data_only*/, fuse_file_info* file) {
  reply_status(req, ::fsync(fd_of(file)));
}

void readdir(fuse_req_t req, fuse_ino_t, std::size_t size, off_t offset, fuse_file_info* file) {
  std::string entries(size, '\0');
  if (::lseek(fd_of(file), offset, SEEK_SET) < 0) return reply_error(req, errno);
  const ssize_t n = ::getdents64(fd_of(file), entries.data(), size);
  if (n < 0) return reply_error(req, errno);
  std::string reply(size, '\0');
  std::size_t used = 0;
  for (std::size_t at = 0; at < static_cast<std::size_t>(n);) {
    constexpr std::size_t kNameOffset = offsetof(dirent64, d_name);
    dirent64 entry{};
    std::memcpy(&entry, &entries[at], kNameOffset);
    struct stat attributes {};
    attributes.st_ino = entry.d_ino;
    attributes.st_mode = DTTOIF(entry.d_type);
    const std::size_t needed = fuse_add_direntry(
        req, &reply[used], size - used, &entries[at + kNameOffset], &attributes, entry.d_off);
    if (needed > size - used) break;
    used += needed;
    at += entry.d_reclen;
  }
  fuse_reply_buf(req, reply.data(), used);
}

void statfs(fuse_req_t req, fuse_ino_t inode) {
  struct statvfs status {};
  if (::fstatvfs(fd_of(req, inode), &status) != 0) return reply_error(req, errno);
  fuse_reply_statfs(req, &status);
}

void access(fuse_req_t req, fuse_ino_t inode, int mask) {
  reply_status(req, ::access(path_of(fd_of(req, inode)).c_str(), mask));
}

// The kernel handles the others itself, or reports that they are not supported.
constexpr fuse_lowlevel_ops kOperations = {
    .init = init,
    .lookup = lookup,
    .forget = forget,
    .getattr = getattr,
    .setattr = setattr,
    .readlink = readlink,
    .mknod = mknod,
    .mkdir = mkdir,
    .unlink = remove_entry<0>,
    .rmdir = remove_entry<AT_REMOVEDIR>,
    .symlink = symlink,
    .rename = rename,
    .link = link,
    .open = open,
    .read = read,
    .write = write,
    .release = release,
    .fsync = fsync,
    .opendir = open,
    .readdir = readdir,
    .releasedir = release,
    .fsyncdir = fsync,
    .statfs = statfs,
    .access = access,
    .create = create,
};

}  // namespace squash

using FuseSession = std::unique_ptr<fuse_session, void (*)(fuse_session*)>;

// Given a descriptor in place of a mount point, libfuse neither mounts nor runs fusermount3.
Result<FuseSession> make_fuse_session(UniqueFd device, InodeTable& inodes) {
  fuse_args arguments{};
  fuse_opt_add_arg(&arguments, kSquashProcessName);
  FuseSession session(
      fuse_session_new(&arguments, &squash::kOperations, sizeof squash::kOperations, &inodes),
      fuse_session_destroy);
  fuse_opt_free_args(&arguments);
  const std::string path = fmt::format("/dev/fd/{}", device.get());
  if (!session || fuse_session_mount(session.get(), path.c_str()) != 0)
    return unavailable("failed to create a FUSE session");
  (void)device.release();  // the session closes it
  return session;
}

}  // namespace

Result<void> mount_squashed(const std::string& directory, uid_t owner) {
  std::optional<cmdutil::LocalUser> user;  // in a rootless cluster, root is the owner already
  if (owner != 0 && sys::user_range().maps_all_uids) {
    user = cmdutil::user_by_id(owner);
    if (!user) return invalid("failed to mount " + directory + ": the cluster's owner is unknown");
  }
  UniqueFd root(::open(directory.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!root) return errno_error(errno, "failed to open " + directory);
  UniqueFd device(::open("/dev/fuse", O_RDWR | O_CLOEXEC));
  if (!device) return errno_error(errno, "failed to open /dev/fuse, which squash mounts need");
  const std::string options =
      fmt::format("rootmode=40000,user_id=0,group_id=0,allow_other,fd={}", device.get());
  InodeTable inodes(std::move(root));
  SKIFF_TRY(const FuseSession session, make_fuse_session(std::move(device), inodes));
  if (::mount("squash", directory.c_str(), "fuse", MS_NOSUID | MS_NODEV, options.c_str()) != 0) {
    return errno_error(errno, "failed to mount a FUSE file system on " + directory);
  }
  const pid_t pid = ::fork();
  if (pid < 0) return errno_error(errno, "failed to start the server for " + directory);
  if (pid > 0) return {};
  ::prctl(PR_SET_NAME, kSquashProcessName);
  ::umask(0);  // the kernel has applied the caller's
  if (user && (::setgroups(0, nullptr) != 0 || ::setgid(user->gid) != 0 || ::setuid(owner) != 0)) {
    ::_exit(1);
  }
  ::_exit(fuse_session_loop(session.get()) == 0 ? 0 : 1);  // serves until it is unmounted
}

}  // namespace skiff::localcluster
