// One end of a pipe, terminal or socket, read and written by coroutines.
#pragma once

#include <boost/asio/posix/stream_descriptor.hpp>
#include <optional>
#include <string>

#include "skiff/lib/base/clock.hpp"

namespace skiff::kubelet {

// Some WebSocket clients refuse messages that are much larger than upstream's, which hold 32 KiB.
// With its frame headers, a large read fills eight TLS records.
inline constexpr std::size_t kSmallReadBytes = 32 * 1024, kLargeReadBytes = 128 * 1024 - 32;

class Descriptor {
 public:
  // Takes ownership of `fd`, which must be non-blocking, or -1.
  Descriptor(Executor executor, int fd);
  bool is_open() const noexcept { return fd_.is_open(); }

  // Returns the available data, "" at EOF, or nullopt if the read would block.
  std::optional<std::string> read_now(std::size_t limit = kSmallReadBytes);
  // Returns when data may be available, or after wake().
  Task<void> readable();
  // Returns false if either end is closed.
  Task<bool> write(std::string bytes);

  void wake();
  // For a socket, shuts down writing, so that the peer reads EOF.
  void shutdown_write() noexcept;
  void close();

 private:
  asio::posix::stream_descriptor fd_;
};

}  // namespace skiff::kubelet
