// Converts a container's output to the CRI log format:
//   TIMESTAMP STREAM TAG CONTENT NEWLINE, with TAG F for full lines and P for partial ones.
// Source: kubernetes/design-proposals "CRI: log management". As in containerd, the limit is 16 KiB
// and the CR of a CR LF is dropped.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace skiff::runtime::shim {

// "2026-11-23T18:15:48.123456789Z": always nine digits, so that lines sort.
void append_log_time(std::string& out, std::int64_t unix_nanoseconds);

class LogSplitter {
 public:
  static constexpr std::size_t max_line = 16U << 10U;

  // `stream`: "stdout" or "stderr".
  explicit LogSplitter(std::string_view stream) : stream_(stream) {}

  // Appends the log lines that `data` completes to `out`; buffers up to max_line bytes.
  void feed(std::string_view data, std::int64_t now, std::string& out);
  // Call at EOF. Appends the buffered bytes as a partial line.
  void finish(std::int64_t now, std::string& out);

 private:
  // Appends one record of `pending_`, which it clears, and `content`.
  void emit(std::string_view content, char tag, std::int64_t now, std::string& out);

  std::string_view stream_;
  std::string pending_;
};

}  // namespace skiff::runtime::shim
