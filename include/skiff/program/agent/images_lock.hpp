// An exclusive lock on a data directory's image store, held by the node or by an offline `skiff
// image`. Each caches the index in memory and would miss the other's changes.
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <filesystem>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::agent {

// Returns false if another process holds the lock. It is held until exit and not inherited by
// children.
inline Result<bool> try_lock_images(const std::string& data_dir) {
  std::error_code ec;
  std::filesystem::create_directories(data_dir, ec);
  const std::string path = data_dir + "/images.lock";
  const int fd = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  if (fd < 0) return errno_error(errno, "failed to open " + path);
  if (::lockf(fd, F_TLOCK, 0) == 0) return true;
  const int error = errno;
  ::close(fd);
  if (error == EACCES || error == EAGAIN) return false;
  return errno_error(error, "failed to lock " + path);
}

}  // namespace skiff::agent
