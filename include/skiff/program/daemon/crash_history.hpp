// DATA_DIR/crashes: the reports of recent crashes, and how often each object was involved in one.
// All functions block.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/activity.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::daemon {

// `subject` without its name and UID, which stands for all such objects in its namespace.
Subject whole_namespace(Subject subject);

class CrashHistory {
 public:
  explicit CrashHistory(const std::string& data_dir) : directory_(data_dir + "/crashes") {}

  // Where the crash handler writes.
  std::string latest_report_path() const { return directory_ + "/latest.txt"; }
  // Removing this file lifts every quarantine at the next start.
  std::string counts_path() const { return directory_ + "/quarantine.json"; }

  // Counts the previous process's crash, if it left a report, and renames the report after `now`.
  // Returns the report's path, or "". Call once at startup.
  std::string archive_latest(WallTime now) const;
  // Returns the subjects that have crashed this build repeatedly. They are followed by the
  // whole_namespace() of each namespace that has several of them.
  std::vector<Subject> quarantined() const;
  Result<void> forget(const Subject& subject) const;

 private:
  std::string directory_;
};

}  // namespace skiff::daemon
