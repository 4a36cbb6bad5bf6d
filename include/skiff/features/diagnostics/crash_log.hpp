// The end of a crashed container's log, which `skiff why` and the dashboard show with the problem.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/client/http_client.hpp"

namespace skiff::diagnostics {

struct CrashLog {
  api::NamespacedName pod;
  std::string container;
  bool previous = false;                // the container runs again
  std::vector<std::string> lines = {};  // set by read_crash_logs()
};

// Reads the lines of the first few of `logs`, within a few seconds in all. A log that cannot be
// read keeps no lines; the problem's advice is then the command that says why. The logs outlive the
// task.
Task<void> read_crash_logs(Env env, client::HttpClient* client, std::vector<CrashLog*> logs);

// The lines of `text` that are not blank, as valid UTF-8 of bounded length, without colors and
// control characters.
std::vector<std::string> printable_lines(std::string_view text);

}  // namespace skiff::diagnostics
