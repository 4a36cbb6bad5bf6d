// Unique ownership of a file descriptor. Never allocates or throws, so it is safe after fork(2).
#pragma once

#include <unistd.h>

#include <utility>

namespace skiff {

class UniqueFd {
 public:
  UniqueFd() = default;
  // Takes ownership. A negative `fd`, as returned by a failed system call, leaves the object empty.
  explicit UniqueFd(int fd) noexcept : fd_(fd) {}
  UniqueFd(UniqueFd&& other) noexcept : fd_(other.release()) {}
  UniqueFd& operator=(UniqueFd&& other) noexcept {
    reset(other.release());
    return *this;
  }
  ~UniqueFd() { reset(); }

  int get() const noexcept { return fd_; }  // negative if empty
  explicit operator bool() const noexcept { return fd_ >= 0; }
  // Transfers ownership to the caller.
  int release() noexcept { return std::exchange(fd_, -1); }
  // Closes the current descriptor, ignoring errors, and takes ownership of `fd`.
  void reset(int fd = -1) noexcept {
    if (fd_ >= 0) ::close(fd_);
    fd_ = fd;
  }

 private:
  int fd_ = -1;
};

}  // namespace skiff
