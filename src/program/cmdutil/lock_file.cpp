#include "skiff/program/cmdutil/lock_file.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>

#include <cerrno>
#include <filesystem>

namespace skiff::cmdutil {
namespace {

// The sticky bit marks a lock file, from its creation, as one whose holder also has flock(2) on it.
constexpr mode_t kOwnLockMode = S_ISVTX | 0600;

// Waits for the skiff command that has created `path`. Returns false for another program's file.
bool wait_for_own_lock(const std::string& path) {
  const UniqueFd fd(::open(path.c_str(), O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
  struct stat status {};
  if (!fd || ::fstat(fd.get(), &status) != 0 || status.st_uid != ::geteuid() ||
      (status.st_mode & S_ISVTX) == 0) {
    return false;
  }
  const Result<bool> abandoned = lock_if_named(fd.get(), path);
  return abandoned && (!*abandoned || ::unlink(path.c_str()) == 0);
}

}  // namespace

Result<bool> lock_if_named(int fd, const std::string& path) {
  while (::flock(fd, LOCK_EX) != 0) {
    if (errno != EINTR) return errno_error(errno, "failed to lock " + path);
  }
  struct stat locked {};
  struct stat named {};
  return ::fstat(fd, &locked) == 0 && ::stat(path.c_str(), &named) == 0 &&
         locked.st_ino == named.st_ino;
}

Result<LockFile> LockFile::acquire(const std::string& file) {
  namespace fs = std::filesystem;
  constexpr int kMaxAttempts = 500;
  constexpr useconds_t kRetryDelay = 20'000;
  const std::string path = file + ".lock";
  const fs::path directory = fs::path(path).parent_path();
  fs::file_time_type last_lock_time;
  for (int i = 0; i < kMaxAttempts; ++i) {
    std::error_code ec;  // `skiff down` may remove the directory meanwhile
    if (fs::create_directories(directory, ec)) fs::permissions(directory, fs::perms::owner_all, ec);
    UniqueFd fd(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, kOwnLockMode));
    if (fd) {
      // Until now, it looked abandoned. Without flock(2) on this file system, it never does.
      const Result<bool> kept = lock_if_named(fd.get(), path);
      if (!kept || *kept) return LockFile(path, std::move(fd));
      continue;
    }
    if (errno == ENOENT && !ec) continue;
    if (errno != EEXIST) return errno_error(errno, "failed to create " + path);
    // The timeout starts again whenever another program takes the lock.
    const fs::file_time_type lock_time = fs::last_write_time(path, ec);
    if (std::exchange(last_lock_time, lock_time) != lock_time) i = 0;
    if (!wait_for_own_lock(path)) ::usleep(kRetryDelay);
  }
  return Error{
      Code::conflict,
      fmt::format("the file is locked by another program; remove {} if the lock is stale", path)};
}

LockFile::~LockFile() {
  if (fd_) ::unlink(path_.c_str());
}

}  // namespace skiff::cmdutil
