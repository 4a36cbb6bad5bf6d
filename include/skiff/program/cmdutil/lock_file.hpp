// The lock that kubectl takes on a file: whoever creates FILE.lock holds it. A lock file that a
// killed skiff command of the same user has left is replaced.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::cmdutil {

class LockFile {
 public:
  // Creates the directory of `file` if necessary. Blocks while another skiff command has the lock.
  // Fails with conflict if another program keeps it for ten seconds.
  static Result<LockFile> acquire(const std::string& file);
  LockFile(LockFile&&) = default;
  ~LockFile();

 private:
  LockFile(std::string path, UniqueFd fd) : path_(std::move(path)), fd_(std::move(fd)) {}
  std::string path_;
  UniqueFd fd_;
};

// Waits for flock(2) on `fd`. Returns whether `path` still names that file or directory, which its
// previous holder may have removed.
Result<bool> lock_if_named(int fd, const std::string& path);

}  // namespace skiff::cmdutil
