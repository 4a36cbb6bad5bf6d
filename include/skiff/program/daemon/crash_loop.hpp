// Ends the crash loops that the quarantine of single objects does not end
// (docs/decisions/0025-supervision.md). DATA_DIR/crashes/running.json exists while a process runs
// its components, so the next one that finds it knows of a death, even by SIGKILL.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/crash_report.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/base/work_sampler.hpp"

namespace skiff::daemon {

// A namespace or, without one, a client of the API. See WorkOrigin.
struct Suspect {
  std::string ns;
  std::string object;  // "RESOURCE NAME"; may be empty in a namespace
  bool is(const WorkOrigin& other) const {
    return ns == other.ns && (!ns.empty() || object == other.object);
  }
  void json_fields(api::JsonFields& f);
};

struct Death {
  enum class Evidence : std::uint8_t {
    none,    // a power cut, or SIGKILL from an operator
    weak,    // a crash that a quarantine may end, or the kernel may have killed another process
    strong,  // any other crash, or a lack of memory
  };
  Evidence evidence = Evidence::none;
  Suspect suspect;             // may be empty
  bool is_implicated = false;  // otherwise the suspect was merely the busiest
  Duration uptime{};           // an upper bound, or zero after a reboot
};

// What a process leaves out. Each includes those before it.
enum class Restriction : std::uint8_t {
  none,
  api_only,             // no component runs
  administrators_only,  // other requests are refused
  no_extensions,        // the API server loads no CRDs, APIServices, roles, webhooks or policies
};
void json_fields(api::JsonFields& f, Restriction& restriction);

// What the recent deaths of one build have led to.
struct CrashLoopState {
  std::int64_t weak_deaths = 0;
  std::int64_t strikes = 0;
  std::int64_t retries = 0;              // of everything, after a pause
  std::int64_t longest_run_seconds = 0;  // of the processes that have died
  std::vector<Suspect> paused;
  Restriction restriction = Restriction::none;

  bool is_reduced() const { return restriction != Restriction::none || !paused.empty(); }
  // Whether `work` is left undone. The components' caches stay complete, and pods can be deleted.
  bool skips(const Activity::View& work) const;
  void add(const Death& death);
  // Lets everything run again, until the next death with strong evidence.
  void lift();
  // The time from the start of a reduced process until it tries everything again.
  Duration pause() const;
  // The time after which a process that is not reduced has shown that it stays up.
  Duration probation() const;
  void json_fields(api::JsonFields& f);
};

// The functions block, but do not wait for the disk. A failure to write is logged.
class CrashLoop {
 public:
  // Accounts for the previous process, which has left `report` if it crashed. Call with the data
  // directory locked, and before the API server or any component starts. `now` is of a clock that
  // all processes share until a reboot. This process is restricted to at least `least`.
  CrashLoop(const std::string& data_dir, const std::optional<CrashReport>& report, TimePoint now,
            Restriction least = Restriction::none);

  const CrashLoopState& state() const noexcept { return record_.state; }
  // Whether the process still has to show that it stays up.
  bool is_on_probation() const noexcept { return sampler_.has_value(); }
  void end_probation();
  // Call before a restart that is to try everything again.
  void prepare_retry();
  // Call when an orderly shutdown begins. Except after prepare_retry(), all deaths are forgotten.
  void end_run();

 private:
  struct Record {
    std::string build;
    std::string boot_id;
    std::int64_t start_seconds = 0;
    CrashLoopState state;
    bool retry = false;  // the process has ended by prepare_retry()
    // The last WorkProfile.
    std::int64_t oom_kills = 0;
    std::int64_t peak_bytes = 0;
    Suspect busiest;
    std::int64_t busiest_bytes = 0;
    void json_fields(api::JsonFields& f);  // does not write the profile
  };
  Death death_of(const Record& previous, const std::optional<CrashReport>& report) const;
  void write(const Record& record) const;
  // `record` is the JSON of one. Does not allocate.
  void write(std::string_view record, const WorkProfile& profile) const;

  std::string path_;
  UniqueFd file_;
  Record record_;
  std::optional<WorkSampler> sampler_;  // writes the file while it exists
};

}  // namespace skiff::daemon
