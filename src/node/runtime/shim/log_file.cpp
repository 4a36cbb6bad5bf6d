#include "shim/log_file.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <ctime>
#include <utility>

namespace skiff::runtime::shim {

LogFile::LogFile(std::string path, std::uint64_t max_bytes, unsigned max_files)
    : path_(std::move(path)), max_bytes_(max_bytes), max_files_(std::max(max_files, 2U)) {}

int LogFile::open() {
  if (path_.empty()) return 0;
  fd_.reset(::open(path_.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0640));
  if (!fd_) return -errno;
  struct stat st;
  size_ = ::fstat(fd_.get(), &st) == 0 ? static_cast<std::uint64_t>(st.st_size) : 0;
  return 0;
}

void LogFile::write(std::string_view lines, std::int64_t now) {
  // Someone may have deleted the file to free space.
  const std::int64_t second = now / 1'000'000'000;
  if (std::exchange(checked_at_, second) != second && ::access(path_.c_str(), F_OK) != 0)
    fd_.reset();
  if (!fd_ && (path_.empty() || open() < 0)) return;
  while (!lines.empty()) {
    std::size_t size = lines.size();
    if (max_bytes_ > 0 && size_ + size > max_bytes_) {
      // The whole lines that fit; npos + 1 is 0. A longer line gets a file of its own.
      size = lines.substr(0, max_bytes_ - std::min(size_, max_bytes_)).rfind('\n') + 1;
      if (size == 0 && size_ > 0) {
        if (!rotate(now)) return;
        continue;
      }
      if (size == 0) size = std::min(lines.find('\n'), lines.size() - 1) + 1;
    }
    const ssize_t n = ::write(fd_.get(), lines.data(), size);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return;
    size_ += static_cast<std::uint64_t>(n);
    lines.remove_prefix(static_cast<std::size_t>(n));
  }
}

std::string rotation_suffix(std::int64_t unix_nanoseconds) {
  std::time_t seconds = unix_nanoseconds / 1'000'000'000;
  std::tm tm{};
  ::gmtime_r(&seconds, &tm);
  char text[32];
  std::size_t n = std::strftime(text, sizeof text, "%Y%m%d-%H%M%S", &tm);
  return std::string(text, n);
}

bool LogFile::rotate(std::int64_t now) {
  // Names have whole seconds and must sort by age, also under a flood or after a clock step.
  rotated_at_ = std::max(now, rotated_at_ + 1'000'000'000);
  const std::string old = path_ + "." + rotation_suffix(rotated_at_);
  if (::rename(path_.c_str(), old.c_str()) == 0) {
    rotated_.push_back(old);
  } else if (errno != ENOENT) {
    return false;
  }
  if (rotated_.size() >= max_files_) {  // the limit includes the file that is being written
    ::unlink(rotated_.front().c_str());
    rotated_.erase(rotated_.begin());
  }
  return open() == 0;
}

}  // namespace skiff::runtime::shim
