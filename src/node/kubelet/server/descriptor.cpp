#include "server/descriptor.hpp"

#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

namespace skiff::kubelet {

Descriptor::Descriptor(Executor executor, int fd) : fd_(executor) {
  if (fd >= 0) fd_.assign(fd);
}

std::optional<std::string> Descriptor::read_now(std::size_t limit) {
  // All descriptors are used on the node's strand, so they can share one buffer.
  static char buffer[kLargeReadBytes];
  for (;;) {
    if (!fd_.is_open()) return std::string();
    const ssize_t n = ::read(fd_.native_handle(), buffer, std::min(limit, sizeof buffer));
    if (n > 0) return std::string(buffer, static_cast<std::size_t>(n));
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno == EAGAIN) return std::nullopt;
    return std::string();  // includes EIO: the terminal's other end is closed
  }
}

Task<void> Descriptor::readable() {
  boost::system::error_code ignored;
  co_await fd_.async_wait(asio::posix::descriptor_base::wait_read, error_into(ignored));
}

Task<bool> Descriptor::write(std::string bytes) {
  std::size_t written = 0;
  while (written < bytes.size()) {
    if (!fd_.is_open()) co_return false;
    const ssize_t n = ::write(fd_.native_handle(), bytes.data() + written, bytes.size() - written);
    if (n >= 0) {
      written += static_cast<std::size_t>(n);
    } else if (errno == EAGAIN) {
      boost::system::error_code ignored;
      co_await fd_.async_wait(asio::posix::descriptor_base::wait_write, error_into(ignored));
    } else if (errno != EINTR) {
      co_return false;
    }
  }
  co_return true;
}

void Descriptor::wake() {
  boost::system::error_code ignored;
  fd_.cancel(ignored);
}

void Descriptor::shutdown_write() noexcept {
  if (fd_.is_open()) ::shutdown(fd_.native_handle(), SHUT_WR);
}

void Descriptor::close() {
  boost::system::error_code ignored;
  fd_.close(ignored);
}

}  // namespace skiff::kubelet
