// Finds damaged files in the data directory while a good copy exists, repairs them, and reports
// each repair as an Event, a metric and a warning of `skiff status`. Use on the event loop.
#pragma once

#include <list>

#include "skiff/api/record.hpp"
#include "skiff/program/daemon/node_options.hpp"
#include "skiff/program/daemon/supervision.hpp"

namespace skiff::daemon {

// `current`: what a start reads, quickly. `all`: everything, slowly.
enum class CheckScope : std::uint8_t { current, all };

// A row of the table of what is checked. The scrubber calls one function at a time, and
// meanwhile one of a slow row. docs/reference/data-directory.md has the whole table.
struct ScrubbedFile {
  std::string name;  // in the data directory
  // Writes nothing. It fails only if it cannot tell; is_damaged() has the result.
  std::function<Task<Result<void>>(CheckScope)> check;
  // Also true if ordinary use has found damage. Cheap.
  // Without these two, `check` repairs what it finds, and reports that with report_repair().
  std::function<bool()> is_damaged = [] { return false; };
  // Returns, for the user, what was damaged, where the good copy came from, and what is lost.
  // "": it has called report_repair() for each file.
  std::function<Task<Result<std::string>>()> repair = {};
  // Scrubber::finish() checks and repairs it too, so the functions must work until then.
  bool checked_at_stop = false;
  Duration interval = 1h;  // between checks; at least ten seconds pass
  // It has many files, whose check can take hours. It is checked even while one is damaged.
  bool is_slow = false;
  // For the time while it is damaged.
  std::string advice =
      "take a snapshot, free up space, and do not restart skiff before it has repaired the file";
};

// An entry of DATA_DIR/damaged/repairs.json, with which a report outlasts a restart.
struct RepairReport {
  std::string time, file, what;
  // Set unless it is a repair: the path of the version that a change has replaced.
  std::optional<std::string> kept = {};
  bool announced = false;   // as an Event and in the metric
  TimePoint shown_until{};  // not stored

  void json_fields(api::JsonFields& f) {
    f("time", time);
    f("file", file);
    f("what", what);
    f("kept", kept);
    f("announced", announced);
  }
};

// Reports a repair that no row has made, such as one at the start, before the Scrubber exists. The
// report is stored at once, so it outlasts a failed start. `file` and `what` are as in
// ScrubbedFile. Call with the data directory locked, on any thread. Blocks.
void report_repair(const std::string& data_dir, std::string file, std::string what);

// The same for a change that the disk has not caused. It has no Event and no metric, and `skiff
// status` shows it only while the file `kept` exists, which holds the replaced version.
void report_change(const std::string& data_dir, std::string file, std::string what,
                   std::string kept);

class Scrubber {
 public:
  // All arguments outlive this. Blocks.
  Scrubber(Env env, const NodeOptions& node, Feature::Role role, Supervision& supervision);

  // May be called while run() runs. The functions must work until that has ended.
  void add(ScrubbedFile file);
  // Like report_repair(), but does not block.
  void report(std::string file, std::string what);

  // Runs until it is cancelled.
  Task<void> run();
  // Checks what the next start needs, before the copies in memory are gone. Call after run().
  Task<void> finish();
  // An agent's do not name it. Outside run(), it asks only the rows that are checked at the stop.
  void append_warnings(cmdutil::StatusWarnings& warnings) const;

 private:
  struct Entry {
    ScrubbedFile file;
    TimePoint next_check{};
    TimePoint next_repair{};
    Duration repair_delay{};
    std::string check_failure{}, repair_failure{};  // of the last attempts
    bool was_damaged = false;                       // when run() ended
  };

  void load_reports();
  void collect_reports();
  void announce_reports();
  Task<void> drop_dismissed_reports();
  Task<void> save_reports();
  metrics::Counter& repair_counter(const std::string& file) const;
  Task<void> scrub(bool slow_rows);
  Task<void> check(Entry* entry);
  Task<void> repair(Entry* entry);

  Env env_;
  const NodeOptions& node_;
  Feature::Role role_;
  Supervision& supervision_;
  std::list<Entry> entries_;
  std::vector<RepairReport> reports_;  // oldest first
  bool reports_saved_ = true;
  bool is_running_ = false;
};

}  // namespace skiff::daemon
