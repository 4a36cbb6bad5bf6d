#include "skiff/program/daemon/scrubber.hpp"

#include <map>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/thread_mutex.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::daemon {
namespace {

constexpr Duration kScrubberTick = 10s;
constexpr Duration kCheckRetryDelay = 5min;
constexpr Duration kLastCheckTimeout = 3s;
constexpr Duration kMaxRepairDelay = 1h;
constexpr Duration kReportLifetime = 7 * 24h;
constexpr std::size_t kMaxReports = 40;

// Changes have a file of their own, because release 0.2.0 would blame the disk for them.
constexpr std::string_view kRepairsFile = "/damaged/repairs.json";
constexpr std::string_view kChangesFile = "/damaged/changes.json";

std::vector<RepairReport> read_reports(const std::string& data_dir) {
  std::vector<RepairReport> out;
  for (const std::string_view file : {kRepairsFile, kChangesFile}) {
    const auto stored = api::read_record<std::vector<RepairReport>>(data_dir + std::string(file));
    if (stored) out.insert(out.end(), stored->begin(), stored->end());
    if (!stored && stored.error().code != Code::not_found)
      log::warn("scrubber", "failed to read the earlier reports", {{"error", stored.error()}});
  }
  return out;
}

Result<void> write_reports(const std::string& data_dir, const std::vector<RepairReport>& reports) {
  for (const std::string_view file : {kRepairsFile, kChangesFile}) {
    std::vector<RepairReport> part = reports;
    std::erase_if(part, [&](const RepairReport& r) {
      return file != (r.kept ? kChangesFile : kRepairsFile);
    });
    const std::string path = data_dir + std::string(file);
    if (!part.empty() || cmdutil::path_exists(path))
      SKIFF_CHECK(files::write_private(path, api::record_json(part) + "\n"));
  }
  return {};
}

// What report_repair() has reported and no Scrubber has taken yet, by data directory.
struct PendingReports {
  ThreadMutex file_mutex;  // held while the reports are written
  ThreadMutex mutex;
  std::map<std::string, std::vector<RepairReport>> reports SKIFF_GUARDED_BY(mutex);
};

PendingReports& pending_reports() {
  static PendingReports pending;
  return pending;
}

void append_report(std::vector<RepairReport>& reports, RepairReport report) {
  // Each start notices a change again until it has worked.
  std::erase_if(reports, [&](const RepairReport& r) { return r.kept && r.kept == report.kept; });
  if (reports.size() >= kMaxReports)
    reports.erase(std::ranges::min_element(reports, {}, &RepairReport::time));
  reports.push_back(std::move(report));
}

void log_repair(const std::string& file, const std::string& what) {
  log::error("scrubber", "repaired a damaged file; check the disk",
             {{"file", file}, {"repair", what}});
}

void store_report(const std::string& data_dir, const RepairReport& report) {
  PendingReports& pending = pending_reports();
  {
    const ThreadLock lock(pending.file_mutex);
    std::vector<RepairReport> stored = read_reports(data_dir);
    append_report(stored, report);
    const Result<void> saved = write_reports(data_dir, stored);
    if (!saved) log::warn("scrubber", "failed to record a repair", {{"error", saved.error()}});
  }
  const ThreadLock lock(pending.mutex);
  append_report(pending.reports[data_dir], report);
}

}  // namespace

void report_repair(const std::string& data_dir, std::string file, std::string what) {
  log_repair(file, what);
  store_report(data_dir, {format_time(RealClock().wall()), std::move(file), std::move(what)});
}

void report_change(const std::string& data_dir, std::string file, std::string what,
                   std::string kept) {
  log::warn("scrubber", what, {{"kept", kept}});
  store_report(data_dir, {format_time(RealClock().wall()), std::move(file), std::move(what),
                          std::move(kept)});
}

Scrubber::Scrubber(Env env, const NodeOptions& node, Feature::Role role, Supervision& supervision)
    : env_(env), node_(node), role_(role), supervision_(supervision) {
  load_reports();
  collect_reports();
}

void Scrubber::add(ScrubbedFile file) {
  repair_counter(file.name);
  entries_.push_back({.file = std::move(file)});
}

metrics::Counter& Scrubber::repair_counter(const std::string& file) const {
  return env_.metrics->counter("skiff_data_repairs_total",
                               "Repairs of damaged files in the data directory.", {"file"}, {file});
}

void Scrubber::load_reports() {
  reports_ = read_reports(node_.data_dir);
  for (RepairReport& report : reports_) {
    const auto time = parse_clamped_time(report.time);
    const Duration age = time && report.announced ? env_.clock->wall() - *time : Duration::zero();
    report.shown_until = env_.clock->now() + (kReportLifetime - std::max(age, Duration::zero()));
  }
}

void Scrubber::collect_reports() {
  PendingReports& pending = pending_reports();
  const ThreadLock lock(pending.mutex);
  const auto taken = pending.reports.extract(node_.data_dir);
  if (taken.empty()) return;
  for (RepairReport& report : taken.mapped()) {
    const auto is_loaded = [&](const RepairReport& r) {
      return !r.announced && r.time == report.time && r.file == report.file &&
             r.what == report.what;
    };
    report.shown_until = env_.clock->now() + kReportLifetime;
    if (std::ranges::none_of(reports_, is_loaded)) append_report(reports_, std::move(report));
  }
  reports_saved_ = false;
}

void Scrubber::report(std::string file, std::string what) {
  log_repair(file, what);
  append_report(reports_, {format_time(env_.clock->wall()), std::move(file), std::move(what),
                           std::nullopt, false, env_.clock->now() + kReportLifetime});
  reports_saved_ = false;
}

void Scrubber::announce_reports() {
  for (RepairReport& report : reports_) {
    if (std::exchange(report.announced, true)) continue;
    reports_saved_ = false;
    if (report.kept) continue;
    repair_counter(report.file).add();
    supervision_.warn_about_node("DataRepaired", report.what + "; the disk may be failing");
  }
}

Task<void> Scrubber::drop_dismissed_reports() {
  std::vector<std::string> gone;
  for (const RepairReport& report : reports_) {
    if (report.kept && env_.clock->now() < report.shown_until) gone.push_back(*report.kept);
  }
  if (gone.empty()) co_return;
  co_await env_.blocking->run([&] {
    return std::erase_if(gone, [](const std::string& path) { return cmdutil::path_exists(path); });
  });
  const auto is_gone = [&](const RepairReport& r) { return r.kept && contains(gone, *r.kept); };
  if (std::erase_if(reports_, is_gone) > 0) reports_saved_ = false;
}

Task<void> Scrubber::save_reports() {
  if (reports_saved_) co_return;
  const std::vector<RepairReport> reports = reports_;
  const Result<void> saved = co_await env_.blocking->run([&] {
    const ThreadLock lock(pending_reports().file_mutex);
    return write_reports(node_.data_dir, reports);
  });
  reports_saved_ = true;  // a failing disk is not retried: the log has the report too
  if (!saved) log::warn("scrubber", "failed to record a repair", {{"error", saved.error()}});
}

Task<void> Scrubber::check(Entry* entry) {
  const Result<void> checked = co_await entry->file.check(CheckScope::all);
  entry->next_check = env_.clock->now() + (checked ? entry->file.interval : kCheckRetryDelay);
  if (!checked) {
    if (co_await stop_requested()) co_return;
    log::warn("scrubber", "failed to check a file", {{"error", checked.error()}});
    entry->check_failure =
        fmt::format("failed to check {}: {}", entry->file.name, checked.error().message);
    co_return;
  }
  entry->check_failure.clear();
  if (!entry->file.is_damaged()) entry->repair_delay = Duration::zero();
  env_.metrics
      ->counter("skiff_data_checks_total", "Completed checks of files in the data directory.",
                {"file"}, {entry->file.name})
      .add();
}

Task<void> Scrubber::repair(Entry* entry) {
  const Result<std::string> done = co_await entry->file.repair();
  // A disk that is full, or damages each new copy, is not written to all the time.
  entry->repair_delay = std::clamp<Duration>(2 * entry->repair_delay, 1s, kMaxRepairDelay);
  entry->next_repair = env_.clock->now() + entry->repair_delay;
  entry->repair_failure.clear();
  if (done && !done->empty()) report(entry->file.name, *done);
  if (done) co_return;
  log::error("scrubber", "failed to repair a damaged file", {{"error", done.error()}});
  entry->repair_failure =
      fmt::format("failed to repair {}: {}", entry->file.name, done.error().message);
}

Task<void> Scrubber::scrub(bool slow_rows) {
  for (;;) {
    if (!slow_rows) {
      collect_reports();
      announce_reports();
      co_await drop_dismissed_reports();
      co_await save_reports();
    }
    co_await env_.clock->sleep_for(kScrubberTick);
    for (Entry& entry : entries_) {
      if (entry.file.is_slow != slow_rows) continue;
      if ((slow_rows || !entry.file.is_damaged()) && env_.clock->now() >= entry.next_check)
        co_await check(&entry);
      if (!entry.file.is_damaged()) {
        entry.repair_failure.clear();
      } else if (env_.clock->now() >= entry.next_repair) {
        co_await repair(&entry);
      }
    }
  }
}

Task<void> Scrubber::run() {
  is_running_ = true;
  const ScopeExit end([this] {
    for (Entry& entry : entries_) entry.was_damaged = entry.file.is_damaged();
    is_running_ = false;
  });
  co_await race(scrub(false), scrub(true));
}

Task<void> Scrubber::finish() {
  for (Entry& entry : entries_) {
    if (!entry.file.checked_at_stop) continue;
    if (!entry.file.is_damaged()) {
      const TimePoint deadline = env_.clock->now() + kLastCheckTimeout;
      const Result<void> checked = co_await with_timeout(
          *env_.clock, kLastCheckTimeout, entry.file.name, entry.file.check(CheckScope::current));
      if (!checked && env_.clock->now() >= deadline) {
        log::info("scrubber", "leaving the rest of a check to the next start",
                  {{"file", entry.file.name}});
      } else if (!checked) {
        log::warn("scrubber", "failed to check a file", {{"error", checked.error()}});
      }
    }
    if (entry.file.is_damaged()) co_await repair(&entry);
  }
  collect_reports();
  co_await save_reports();
}

void Scrubber::append_warnings(cmdutil::StatusWarnings& warnings) const {
  const std::string suspect = "the disk that holds " + node_.data_dir + " may be failing";
  const bool is_server = role_ == Feature::Role::server;
  const std::string node = is_server ? "server " + node_.node_name + ": " : "";
  for (const RepairReport& report : reports_) {
    if (env_.clock->now() >= report.shown_until) continue;
    if (report.kept) {
      warnings.push_back({fmt::format("{}{} (noticed at {})", node, report.what, report.time),
                          fmt::format("the previous version is kept as {}; if you do not need it, "
                                      "remove it to end this warning",
                                      *report.kept)});
      continue;
    }
    warnings.push_back(
        {fmt::format("{} repaired {} at {}: {}", is_server ? "server " + node_.node_name : "skiff",
                     report.file, report.time, report.what),
         suspect + (is_server ? ": take a snapshot, and " : ": ") + "check or replace the disk"});
  }
  for (const Entry& entry : entries_) {
    const bool has_owner = is_running_ || entry.file.checked_at_stop;
    if (has_owner ? entry.file.is_damaged() : entry.was_damaged) {
      const std::string& failure = entry.repair_failure;
      warnings.push_back({node + (failure.empty() ? entry.file.name + " is damaged" : failure),
                          suspect + ": " + entry.file.advice});
    } else if (!entry.check_failure.empty()) {
      warnings.push_back({node + entry.check_failure, "skiff retries"});
    }
  }
}

}  // namespace skiff::daemon
