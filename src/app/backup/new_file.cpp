#include "backup/new_file.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>

namespace skiff::app {

NewFile::~NewFile() {
  if (fd_ < 0) return;
  ::close(fd_);
  if (!kept_) ::unlink(part_.c_str());
}

Result<void> NewFile::open() {
  ::unlink(part_.c_str());  // left over; its mode may be another
  fd_ = ::open(part_.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  return fd_ < 0 ? errno_error(errno, "failed to write " + part_) : Result<void>();
}

Result<void> NewFile::write(std::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t n = ::write(fd_, bytes.data(), bytes.size());
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return errno_error(errno, "failed to write " + part_);
    bytes.remove_prefix(static_cast<std::size_t>(n));
  }
  return {};
}

Result<void> NewFile::sync() {
  return ::fsync(fd_) == 0 ? Result<void>() : errno_error(errno, "failed to write " + part_);
}

Result<void> NewFile::keep() {
  if (std::rename(part_.c_str(), path_.c_str()) != 0) return errno_error(errno, path_);
  kept_ = true;
  return {};
}

}  // namespace skiff::app
