// Crash reports: the cause, the running component, task and object, and the stack, as "name: value"
// lines. Stack addresses are relative to the executable, so `addr2line -e skiff.debug` decodes
// them.
#pragma once

#include <string>
#include <string_view>

#include "skiff/lib/base/activity.hpp"

namespace skiff {

// From now on, a fatal signal writes a report to `path` and to standard error, and then ends the
// process as it would have. The last directory of `path` is created if needed. Call once, on the
// event loop's thread.
void install_crash_handler(std::string path, std::string version);

// Aborts, with `cause` in the report.
[[noreturn]] void abort_with_cause(const char* cause) noexcept;

// The GNU build ID of the executable in hexadecimal, or "" if it has none.
std::string build_id();

struct CrashReport {
  std::string build_id;
  std::string cause;
  Subject subject;  // without a name if no Activity was in progress
};
// Parts that are missing from `text` are empty.
CrashReport parse_crash_report(std::string_view text);

}  // namespace skiff
