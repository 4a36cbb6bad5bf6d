// Atomic file replacement by write and rename.
#include "skiff/lib/base/atomic_file.hpp"

#include <fcntl.h>
#include <poll.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>

namespace skiff::files {
namespace {

// Only the holder of this lock renames or removes a temporary file. Otherwise, one writer could
// publish another's incomplete content. A file system without locks counts as granting it.
bool lock_temporary_file(const UniqueFd& file, const char* name) {
  if (::flock(file.get(), LOCK_EX | LOCK_NB) != 0) return errno != EWOULDBLOCK;
  struct stat locked {};
  struct stat named {};
  return ::fstat(file.get(), &locked) == 0 && ::lstat(name, &named) == 0 &&
         locked.st_ino == named.st_ino;
}

// A stale file is never reused: it could be a symlink or have a different owner.
Result<void> remove_if_stale(const std::string& path) {
  const UniqueFd file(::open(path.c_str(), O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
  const bool stale = file ? lock_temporary_file(file, path.c_str()) : errno != ENOENT;
  if (!stale || ::unlink(path.c_str()) == 0) return {};
  return errno_error(errno, "failed to create " + path);
}

}  // namespace

Result<void> sync_parent_directory(const std::string& path) {
  const std::size_t slash = path.rfind('/');
  const std::string parent = slash == std::string::npos ? "." : path.substr(0, slash + 1);
  const UniqueFd directory(::open(parent.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (directory && ::fsync(directory.get()) == 0) return {};
  // A directory cannot be synced if it is write-only or its file system lacks the operation.
  if (errno == EACCES || errno == EINVAL) return {};
  return errno_error(errno, "failed to sync the directory of " + path);
}

Result<void> make_private_directory(const std::string& path) {
  std::error_code ec;
  if (path.empty() || std::filesystem::is_directory(path, ec)) return {};
  SKIFF_CHECK(make_private_directory(std::filesystem::path(path).parent_path()));
  if (::mkdir(path.c_str(), 0700) == 0) return sync_parent_directory(path);
  const int number = errno;
  if (std::filesystem::is_directory(path, ec)) return {};  // created meanwhile
  return errno_error(number, "failed to create the directory " + path);
}

Result<void> write_all(int fd, std::string_view bytes, const std::string& name) {
  while (!bytes.empty()) {
    const ssize_t n = ::write(fd, bytes.data(), bytes.size());
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno == EAGAIN) {
      // Any process that shares a terminal or a pipe can make it non-blocking.
      pollfd writable{fd, POLLOUT, 0};
      if (::poll(&writable, 1, -1) >= 0 || errno == EINTR) continue;
    }
    if (n < 0) return errno_error(errno, "failed to write " + name);
    bytes.remove_prefix(static_cast<std::size_t>(n));
  }
  return {};
}

Result<void> rename_durably(const std::string& from, const std::string& to) {
  if (::rename(from.c_str(), to.c_str()) != 0) {
    return errno_error(errno, "failed to rename " + from + " to " + to);
  }
  SKIFF_CHECK(sync_parent_directory(to));
  return sync_parent_directory(from);
}

AtomicFile::~AtomicFile() {
  if (temporary_exists_) ::unlink(temporary_path_.c_str());
}

Result<void> AtomicFile::open(mode_t mode) {
  constexpr int kFlags = O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC;
  constexpr mode_t kUntilLocked = 0600;  // so that no other user can take the lock
  const char* name = temporary_path_.c_str();
  fd_.reset(::open(name, kFlags, kUntilLocked));
  if (!fd_ && errno == EEXIST) {
    SKIFF_CHECK(remove_if_stale(temporary_path_));
    fd_.reset(::open(name, kFlags, kUntilLocked));
  }
  if (!fd_ && errno != EEXIST) return errno_error(errno, "failed to create " + temporary_path_);
  if (!fd_ || !lock_temporary_file(fd_, name)) {
    return Error{Code::conflict, "failed to write " + path_ + ": it is already being written"};
  }
  temporary_exists_ = true;
  ::fchmod(fd_.get(), mode);  // fails on file systems without modes, such as FAT
  return {};
}

Result<void> AtomicFile::write(std::string_view bytes) {
  SKIFF_CHECK(write_all(fd_.get(), bytes, temporary_path_));
  size_ += bytes.size();
  return {};
}

Result<void> AtomicFile::sync() {
  if (::fsync(fd_.get()) != 0) return errno_error(errno, "failed to write " + temporary_path_);
  synced_ = true;
  return {};
}

Result<void> AtomicFile::commit() {
  if (::rename(temporary_path_.c_str(), path_.c_str()) != 0) {
    return errno_error(errno, "failed to rename " + temporary_path_ + " to " + path_);
  }
  temporary_exists_ = false;
  fd_.reset();
  return synced_ ? sync_parent_directory(path_) : Result<void>();
}

}  // namespace skiff::files
