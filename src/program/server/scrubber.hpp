// Finds damaged files in the data directory while a good copy exists, repairs them, and reports
// each repair as an Event, a metric and a warning of `skiff status`. Use on the event loop.
#pragma once

#include "datastore.hpp"
#include "skiff/program/daemon/supervision.hpp"

namespace skiff::server {

// A row of the table of what is checked.
struct ScrubbedFile {
  std::string name;  // in the data directory
  // Writes nothing. It fails only if it cannot tell; is_damaged() has the result.
  std::function<Task<Result<void>>(store::CheckScope)> check;
  // Also true if ordinary use has found damage. Cheap.
  std::function<bool()> is_damaged;
  // Returns, for the user, what was damaged, where the good copy came from, and what is lost.
  std::function<Task<Result<std::string>>()> repair;
};

// An entry of DATA_DIR/damaged/repairs.json, with which a report outlasts a restart.
struct RepairReport {
  std::string time, file, what;
  bool announced = false;   // as an Event and in the metric
  TimePoint shown_until{};  // not stored

  void json_fields(api::JsonFields& f) {
    f("time", time);
    f("file", file);
    f("what", what);
    f("announced", announced);
  }
};

class Scrubber {
 public:
  // `datastore` is open. All arguments outlive this. Blocks.
  Scrubber(Env env, const daemon::NodeOptions& node, Datastore& datastore,
           daemon::Supervision& supervision);

  // Runs until it is cancelled.
  Task<void> run();
  // Checks what the next start needs, before the copies in memory are gone. Call after run().
  Task<void> finish();
  void append_warnings(cmdutil::StatusWarnings& warnings) const;

 private:
  struct Entry {
    ScrubbedFile file;
    TimePoint next_check{};
    TimePoint next_repair{};
    Duration repair_delay{};
    std::string failure{};  // of the last attempt
  };

  void load_reports();
  void add_report(std::string file, std::string what);
  void announce_reports();
  Task<void> save_reports();
  metrics::Counter& repair_counter(const std::string& file) const;
  Task<void> check(Entry* entry);
  Task<void> repair(Entry* entry);

  Env env_;
  const daemon::NodeOptions& node_;
  daemon::Supervision& supervision_;
  std::string reports_path_;
  std::vector<Entry> entries_;
  std::vector<RepairReport> reports_;  // oldest first
  bool reports_saved_ = true;
};

}  // namespace skiff::server
