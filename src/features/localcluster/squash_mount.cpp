// The protocol is that of <linux/fuse.h>; see fuse(4).
#include "squash_mount.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/fuse.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cstring>
#include <map>
#include <optional>

#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/users.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::localcluster {
namespace {

constexpr std::uint32_t kFuseMinorVersion = 31;
constexpr std::uint32_t kMaxFuseWrite = 128 * 1024;
constexpr mode_t kAllowedModeBits = 01777;  // a set-user-ID program would run as the owner
constexpr int kAllowedOpenFlags = O_ACCMODE | O_APPEND | O_SYNC;

struct FuseRequest {
  fuse_in_header header{};
  std::string_view body;  // followed by a zero byte; the kernel has checked its lengths

  template <class T>
  T take() {
    T out{};
    const std::size_t size = std::min(sizeof out, body.size());
    std::memcpy(&out, body.data(), size);
    body.remove_prefix(size);
    return out;
  }
  const char* take_name() {
    const char* name = body.data();
    body.remove_prefix(std::min(std::strlen(name) + 1, body.size()));
    return name;
  }
};

struct FuseReply {
  int error = 0;  // errno
  std::string body = {};

  template <class T>
  static FuseReply of(const T& value) {
    return {0, std::string(reinterpret_cast<const char*>(&value), sizeof value)};
  }
  // For the result of a system call.
  static FuseReply status(ssize_t result) { return {result < 0 ? errno : 0}; }
};

// A path for calls that do not take an O_PATH descriptor.
std::string path_of_descriptor(int fd) { return "/proc/self/fd/" + std::to_string(fd); }

fuse_attr squashed_attributes(const struct stat& s, const fuse_in_header& caller) {
  fuse_attr out{};
  out.ino = s.st_ino;
  out.size = static_cast<std::uint64_t>(s.st_size);
  out.blocks = static_cast<std::uint64_t>(s.st_blocks);
  out.atime = static_cast<std::uint64_t>(s.st_atim.tv_sec);
  out.mtime = static_cast<std::uint64_t>(s.st_mtim.tv_sec);
  out.ctime = static_cast<std::uint64_t>(s.st_ctim.tv_sec);
  out.atimensec = static_cast<std::uint32_t>(s.st_atim.tv_nsec);
  out.mtimensec = static_cast<std::uint32_t>(s.st_mtim.tv_nsec);
  out.ctimensec = static_cast<std::uint32_t>(s.st_ctim.tv_nsec);
  out.mode = s.st_mode;
  out.nlink = static_cast<std::uint32_t>(s.st_nlink);
  out.uid = caller.uid;
  out.gid = caller.gid;
  out.blksize = static_cast<std::uint32_t>(s.st_blksize);
  return out;
}

FuseReply fuse_initialize(const fuse_init_in& in) {
  fuse_init_out out{};
  out.major = FUSE_KERNEL_VERSION;
  out.minor = kFuseMinorVersion;
  out.max_readahead = in.max_readahead;
  out.flags = in.flags & (FUSE_BIG_WRITES | FUSE_AUTO_INVAL_DATA);
  out.max_write = kMaxFuseWrite;
  return FuseReply::of(out);
}

FuseReply fuse_get_attributes(int fd, const fuse_in_header& caller) {
  struct stat s {};
  if (::fstat(fd, &s) != 0) return {errno};
  fuse_attr_out out{};
  out.attr = squashed_attributes(s, caller);
  return FuseReply::of(out);
}

FuseReply fuse_set_attributes(int fd, FuseRequest& request) {
  const auto in = request.take<fuse_setattr_in>();
  const auto has = [&](int flag) { return (in.valid & static_cast<std::uint32_t>(flag)) != 0; };
  const std::string path = path_of_descriptor(fd);
  if (has(FATTR_MODE) && ::chmod(path.c_str(), in.mode & kAllowedModeBits) != 0) return {errno};
  if (const auto size = static_cast<off_t>(in.size); has(FATTR_SIZE)) {
    const int r =
        has(FATTR_FH) ? ::ftruncate(static_cast<int>(in.fh), size) : ::truncate(path.c_str(), size);
    if (r != 0) return {errno};
  }
  const auto time = [&](int set, int now, std::uint64_t seconds, std::uint32_t nanoseconds) {
    if (!has(set)) return timespec{0, UTIME_OMIT};
    return has(now) ? timespec{0, UTIME_NOW} : timespec{static_cast<time_t>(seconds), nanoseconds};
  };
  const timespec times[] = {time(FATTR_ATIME, FATTR_ATIME_NOW, in.atime, in.atimensec),
                            time(FATTR_MTIME, FATTR_MTIME_NOW, in.mtime, in.mtimensec)};
  if (::utimensat(AT_FDCWD, path.c_str(), times, 0) != 0) return {errno};
  return fuse_get_attributes(fd, request.header);
}

// The kernel keeps the descriptor as the file handle until it sends a release.
FuseReply fuse_handle(int fd) {
  if (fd < 0) return {errno};
  fuse_open_out out{};
  out.fh = static_cast<std::uint64_t>(fd);
  return FuseReply::of(out);
}

FuseReply fuse_read_link(int fd) {
  std::string target(PATH_MAX, '\0');
  const ssize_t n = ::readlinkat(fd, "", target.data(), target.size());
  if (n < 0) return {errno};
  return {0, target.substr(0, static_cast<std::size_t>(n))};
}

FuseReply fuse_read(const fuse_read_in& in) {
  std::string data(in.size, '\0');
  const ssize_t n =
      ::pread(static_cast<int>(in.fh), data.data(), data.size(), static_cast<off_t>(in.offset));
  if (n < 0) return {errno};
  data.resize(static_cast<std::size_t>(n));
  return {0, std::move(data)};
}

FuseReply fuse_write(FuseRequest& request) {
  const auto in = request.take<fuse_write_in>();
  const ssize_t n = ::pwrite(static_cast<int>(in.fh), request.body.data(), request.body.size(),
                             static_cast<off_t>(in.offset));
  if (n < 0) return {errno};
  return FuseReply::of(fuse_write_out{static_cast<std::uint32_t>(n), 0});
}

FuseReply fuse_read_directory(const fuse_read_in& in) {
  const int fd = static_cast<int>(in.fh);
  std::string entries(in.size, '\0');
  if (::lseek(fd, static_cast<off_t>(in.offset), SEEK_SET) < 0) return {errno};
  const ssize_t n = ::getdents64(fd, entries.data(), entries.size());
  if (n < 0) return {errno};
  std::string out;
  for (std::size_t at = 0; at < static_cast<std::size_t>(n);) {
    constexpr std::size_t kNameOffset = offsetof(dirent64, d_name);
    dirent64 entry{};
    std::memcpy(&entry, &entries[at], kNameOffset);
    const std::string_view name(&entries[at + kNameOffset]);
    const struct {  // fuse_dirent, without its flexible array
      std::uint64_t inode, next_offset;
      std::uint32_t name_length, type;
    } head{entry.d_ino, static_cast<std::uint64_t>(entry.d_off),
           static_cast<std::uint32_t>(name.size()), entry.d_type};
    std::string record = FuseReply::of(head).body.append(name);
    record.resize(FUSE_DIRENT_ALIGN(record.size()));
    if (out.size() + record.size() > in.size) break;
    out += record;
    at += entry.d_reclen;
  }
  return {0, std::move(out)};
}

FuseReply fuse_file_system_status(int fd) {
  struct statvfs s {};
  if (::fstatvfs(fd, &s) != 0) return {errno};
  fuse_statfs_out out{};
  out.st.blocks = s.f_blocks;
  out.st.bfree = s.f_bfree;
  out.st.bavail = s.f_bavail;
  out.st.files = s.f_files;
  out.st.ffree = s.f_ffree;
  out.st.bsize = static_cast<std::uint32_t>(s.f_bsize);
  out.st.frsize = static_cast<std::uint32_t>(s.f_frsize);
  out.st.namelen = static_cast<std::uint32_t>(s.f_namemax);
  return FuseReply::of(out);
}

// Holds an O_PATH descriptor for each inode that the kernel knows, and never follows a symbolic
// link, so no request leads out of the directory.
class SquashServer {
 public:
  explicit SquashServer(UniqueFd root) { inodes_[FUSE_ROOT_ID] = {std::move(root), {}, 1}; }

  // Returns when the file system is unmounted.
  void run(int device) {
    std::string buffer(2 * kMaxFuseWrite, '\0');
    for (;;) {
      const ssize_t n = ::read(device, buffer.data(), buffer.size() - 1);
      if (n < 0 && (errno == EINTR || errno == ENOENT)) continue;
      if (n < 0) return;
      buffer[static_cast<std::size_t>(n)] = '\0';
      FuseRequest request{{}, std::string_view(buffer.data(), static_cast<std::size_t>(n))};
      request.header = request.take<fuse_in_header>();
      if (forget(request)) continue;
      FuseReply reply = handle(request);
      fuse_out_header header{
          static_cast<std::uint32_t>(sizeof(fuse_out_header) + reply.body.size()), -reply.error,
          request.header.unique};
      const iovec parts[] = {{&header, sizeof header}, {reply.body.data(), reply.body.size()}};
      if (::writev(device, parts, 2) < 0 && errno == ENODEV) return;
    }
  }

 private:
  using FileId = std::pair<dev_t, ino_t>;
  struct Inode {
    UniqueFd fd;
    FileId file;
    std::uint64_t lookups = 0;
  };

  int descriptor(std::uint64_t id) const {
    const auto found = inodes_.find(id);
    return found == inodes_.end() ? -1 : found->second.fd.get();
  }

  // Handles the two requests that get no reply. Returns false for others.
  bool forget(FuseRequest& request) {
    const auto release = [this](std::uint64_t id, std::uint64_t count) {
      const auto found = inodes_.find(id);
      if (found == inodes_.end() || (found->second.lookups -= count) > 0) return;
      ids_.erase(found->second.file);
      inodes_.erase(found);
    };
    if (request.header.opcode == FUSE_FORGET) {
      release(request.header.nodeid, request.take<fuse_forget_in>().nlookup);
      return true;
    }
    if (request.header.opcode != FUSE_BATCH_FORGET) return false;
    for (auto left = request.take<fuse_batch_forget_in>().count; left > 0; --left) {
      const auto one = request.take<fuse_forget_one>();
      release(one.nodeid, one.nlookup);
    }
    return true;
  }

  // Takes the result of opening a file with O_PATH.
  FuseReply entry(int opened, const fuse_in_header& caller) {
    UniqueFd fd(opened);
    struct stat s {};
    if (!fd || ::fstat(fd.get(), &s) != 0) return {errno};
    const auto [known, is_new] = ids_.try_emplace({s.st_dev, s.st_ino}, next_id_++);
    if (is_new) inodes_[known->second] = {std::move(fd), known->first, 0};
    ++inodes_[known->second].lookups;
    fuse_entry_out out{};
    out.nodeid = known->second;
    out.attr = squashed_attributes(s, caller);
    return FuseReply::of(out);
  }

  FuseReply look_up(int directory, const char* name, const fuse_in_header& caller) {
    return entry(::openat(directory, name, O_PATH | O_NOFOLLOW | O_CLOEXEC), caller);
  }

  FuseReply create_file(int directory, FuseRequest& request) {
    const auto in = request.take<fuse_create_in>();
    const int flags = static_cast<int>(in.flags) & (kAllowedOpenFlags | O_EXCL | O_TRUNC);
    UniqueFd file(::openat(directory, request.take_name(), flags | O_CREAT | O_NOFOLLOW | O_CLOEXEC,
                           in.mode & kAllowedModeBits));
    if (!file) return {errno};
    const std::string path = path_of_descriptor(file.get());
    FuseReply reply = entry(::open(path.c_str(), O_PATH | O_CLOEXEC), request.header);
    if (reply.error == 0) reply.body += fuse_handle(file.release()).body;
    return reply;
  }

  // For FUSE_MKDIR, FUSE_MKNOD, FUSE_LINK and FUSE_SYMLINK.
  FuseReply create_entry(int directory, FuseRequest& request) {
    const char* name = nullptr;
    int r = 0;
    if (request.header.opcode == FUSE_MKDIR) {
      const mode_t mode = request.take<fuse_mkdir_in>().mode & kAllowedModeBits;
      name = request.take_name();
      r = ::mkdirat(directory, name, mode);
    } else if (request.header.opcode == FUSE_MKNOD) {
      const mode_t mode = request.take<fuse_mknod_in>().mode & (S_IFMT | kAllowedModeBits);
      if (S_ISCHR(mode) || S_ISBLK(mode)) return {EPERM};
      name = request.take_name();
      r = ::mknodat(directory, name, mode, 0);
    } else if (request.header.opcode == FUSE_LINK) {
      const auto from = path_of_descriptor(descriptor(request.take<fuse_link_in>().oldnodeid));
      name = request.take_name();
      r = ::linkat(AT_FDCWD, from.c_str(), directory, name, AT_SYMLINK_FOLLOW);
    } else {
      name = request.take_name();
      r = ::symlinkat(request.take_name(), directory, name);
    }
    return r != 0 ? FuseReply{errno} : look_up(directory, name, request.header);
  }

  FuseReply rename(int directory, FuseRequest& request) {
    fuse_rename2_in in{};
    if (request.header.opcode == FUSE_RENAME2) {
      in = request.take<fuse_rename2_in>();
    } else {
      in.newdir = request.take<fuse_rename_in>().newdir;
    }
    const char* from = request.take_name();
    return FuseReply::status(
        ::renameat2(directory, from, descriptor(in.newdir), request.take_name(), in.flags));
  }

  FuseReply handle(FuseRequest& request) {
    const int fd = descriptor(request.header.nodeid);
    switch (request.header.opcode) {
      case FUSE_INIT:
        return fuse_initialize(request.take<fuse_init_in>());
      case FUSE_LOOKUP:
        return look_up(fd, request.take_name(), request.header);
      case FUSE_GETATTR:
        return fuse_get_attributes(fd, request.header);
      case FUSE_SETATTR:
        return fuse_set_attributes(fd, request);
      case FUSE_ACCESS:
        return FuseReply::status(::access(path_of_descriptor(fd).c_str(),
                                          static_cast<int>(request.take<fuse_access_in>().mask)));
      case FUSE_READLINK:
        return fuse_read_link(fd);
      case FUSE_CREATE:
        return create_file(fd, request);
      case FUSE_MKDIR:
      case FUSE_MKNOD:
      case FUSE_LINK:
      case FUSE_SYMLINK:
        return create_entry(fd, request);
      case FUSE_UNLINK:
      case FUSE_RMDIR:
        return FuseReply::status(::unlinkat(
            fd, request.take_name(), request.header.opcode == FUSE_RMDIR ? AT_REMOVEDIR : 0));
      case FUSE_RENAME:
      case FUSE_RENAME2:
        return rename(fd, request);
      case FUSE_OPEN:
      case FUSE_OPENDIR: {
        const int flags = static_cast<int>(request.take<fuse_open_in>().flags) & kAllowedOpenFlags;
        return fuse_handle(::open(path_of_descriptor(fd).c_str(), flags | O_CLOEXEC));
      }
      case FUSE_READ:
        return fuse_read(request.take<fuse_read_in>());
      case FUSE_WRITE:
        return fuse_write(request);
      case FUSE_READDIR:
        return fuse_read_directory(request.take<fuse_read_in>());
      case FUSE_FSYNC:
      case FUSE_FSYNCDIR:
        return FuseReply::status(::fsync(static_cast<int>(request.take<fuse_fsync_in>().fh)));
      case FUSE_RELEASE:
      case FUSE_RELEASEDIR:
        return FuseReply::status(::close(static_cast<int>(request.take<fuse_release_in>().fh)));
      case FUSE_STATFS:
        return fuse_file_system_status(fd);
      default:
        return {ENOSYS};  // the kernel then handles it, or reports that it is not supported
    }
  }

  std::map<std::uint64_t, Inode> inodes_;
  std::map<FileId, std::uint64_t> ids_;
  std::uint64_t next_id_ = FUSE_ROOT_ID + 1;
};

}  // namespace

Result<void> mount_squashed(const std::string& directory, uid_t owner) {
  std::optional<cmdutil::LocalUser> user;  // in a rootless cluster, root is the owner already
  if (owner != 0 && sys::user_range().maps_all_uids) {
    user = cmdutil::user_by_id(owner);
    if (!user) return invalid("failed to mount " + directory + ": the cluster's owner is unknown");
  }
  UniqueFd root(::open(directory.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!root) return errno_error(errno, "failed to open " + directory);
  const UniqueFd device(::open("/dev/fuse", O_RDWR | O_CLOEXEC));
  if (!device) return errno_error(errno, "failed to open /dev/fuse, which squash mounts need");
  const std::string options =
      "rootmode=40000,user_id=0,group_id=0,allow_other,fd=" + std::to_string(device.get());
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
  SquashServer(std::move(root)).run(device.get());
  ::_exit(0);
}

}  // namespace skiff::localcluster
