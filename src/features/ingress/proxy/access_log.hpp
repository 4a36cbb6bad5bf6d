// The ingress access log, in the "combined" format extended with duration in seconds, host, route
// and endpoint.
#pragma once

#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::ingress {

// The access log fields of a request, collected while it is served.
struct AccessLogEntry {
  std::string peer, method, target, host, referrer, agent;
  int minor_version = 1;
  int status = 0;
  std::uint64_t bytes = 0;
  std::string route, endpoint;
  TimePoint started_at{};
};

class AccessLog {
 public:
  explicit AccessLog(Env env) : env_(env), has_lines_(env.executor) {}
  ~AccessLog();

  // Takes ownership of `fd`. With -1, nothing is written.
  void write_to(int fd);
  void add(const AccessLogEntry& entry);
  // Writes the buffered lines.
  void flush();
  // Flushes lines after a short delay. Runs until cancelled.
  Task<void> run();

 private:
  Env env_;
  UniqueFd fd_;
  std::string lines_;
  Signal has_lines_;
};

// Escapes quotes, backslashes and control characters as \xNN. After 2 KiB, ends with "...".
std::string escape_for_log(std::string_view text);

}  // namespace skiff::ingress
