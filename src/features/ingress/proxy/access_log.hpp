// The ingress access log, in the "combined" format extended with duration in seconds, host, route
// and endpoint.
//
// As with the audit log, another thread writes the lines. If the disk stalls or is full, requests
// are not affected: lines are dropped, and their number is logged once the disk has caught up.
#pragma once

#include <memory>
#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::ingress {

// The access log fields of a request, collected while it is served.
struct AccessLogEntry {
  std::string peer, method, target, host, referrer, agent;
  http::Version version = http::Version::http1_1;
  int status = 0;
  std::uint64_t bytes = 0;
  std::string route, endpoint;
  TimePoint started_at{};
};

class AccessLog {
 public:
  explicit AccessLog(Env env) : env_(env), has_lines_(env.executor) {}
  ~AccessLog();

  // Takes ownership of `fd`. With -1, nothing is written. `writer` has one thread, and outlives
  // *this.
  void write_to(int fd, BlockingPool& writer);
  void add(const AccessLogEntry& entry);
  // Passes the buffered lines to the writer.
  void flush();
  // Flushes lines after a short delay. Runs until cancelled.
  Task<void> run();

 private:
  struct File;

  Env env_;
  BlockingPool* writer_ = nullptr;
  std::shared_ptr<File> file_;  // null until the first write_to()
  std::string lines_;
  WallTime stamp_second_{};
  std::string stamp_;  // that time as text
  Signal has_lines_;
};

// Escapes quotes, backslashes and control characters as \xNN. After 2 KiB, ends with "...".
std::string escape_for_log(std::string_view text);

}  // namespace skiff::ingress
