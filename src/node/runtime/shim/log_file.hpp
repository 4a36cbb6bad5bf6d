// A container's log file, rotated before it exceeds its size: FILE is renamed to
// FILE.YYYYMMDD-HHMMSS (as kubelets name them) and reopened. Of the files that this object has
// rotated, the oldest are removed.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::runtime::shim {

class LogFile {
 public:
  // An empty path discards all output. With max_bytes 0, the file is never rotated.
  LogFile(std::string path, std::uint64_t max_bytes, unsigned max_files);
  LogFile(const LogFile&) = delete;
  LogFile& operator=(const LogFile&) = delete;

  // 0 or a negative errno.
  int open();
  // Writes complete lines. Lines that cannot be written are dropped, so that logging never blocks a
  // container.
  void write(std::string_view lines, std::int64_t now);

 private:
  bool rotate(std::int64_t now);

  std::string path_;
  std::uint64_t max_bytes_;
  unsigned max_files_;
  std::uint64_t size_ = 0;
  std::int64_t rotated_at_ = 0;       // the time in the newest rotated name, in nanoseconds
  std::int64_t checked_at_ = 0;       // when the path was last looked up, in seconds
  std::vector<std::string> rotated_;  // paths, oldest first
  UniqueFd fd_;
};

// "20261123-181548", UTC.
std::string rotation_suffix(std::int64_t unix_nanoseconds);

}  // namespace skiff::runtime::shim
