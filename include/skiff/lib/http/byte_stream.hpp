// The bidirectional byte stream of an upgraded HTTP connection (RFC 9110 section 7.8).
#pragma once

#include <span>
#include <string>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::http {

// A raw duplex connection. One reader and one writer at a time; they may be two tasks.
class ByteStream {
 public:
  virtual ~ByteStream() = default;
  // Returns at least one byte, or "" at EOF. Holds no buffer while waiting.
  virtual Task<Result<std::string>> read() = 0;
  // Writes all of `data` in as few system calls as possible. Waits while the peer is not reading.
  virtual Task<Result<void>> write(Buffers data) = 0;
  // Half-closes the stream: the peer reads EOF, and reading remains possible.
  virtual void finish() noexcept = 0;
  // Ends both directions; pending reads and writes fail.
  virtual void close() noexcept = 0;
};

// Copies data in both directions until both have ended, or one has and the other passes nothing on
// for 30 seconds. Buffers at most one read per direction. Both streams must outlive the call.
Task<void> join(Clock* clock, ByteStream* one, ByteStream* other);

}  // namespace skiff::http
