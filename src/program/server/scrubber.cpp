#include "scrubber.hpp"

#include <fmt/ranges.h>

#include <span>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/seconds.hpp"

namespace skiff::server {
namespace {

constexpr Duration kScrubberTick = 10s;
constexpr Duration kCheckInterval = 1h;
constexpr Duration kCheckRetryDelay = 5min;
constexpr Duration kLastCheckTimeout = 3s;
constexpr Duration kMaxRepairDelay = 1h;
constexpr Duration kReportLifetime = 7 * 24h;
constexpr std::size_t kMaxReports = 5;
constexpr const char* kDatabaseName = "state.db";

std::string describe_repair(const store::Repair& repair, std::string_view source) {
  constexpr std::size_t kMaxNamed = 3;
  std::string lost = "its change history";
  if (const std::size_t count = repair.dropped.size(); count != 0) {
    std::string keys = fmt::format(
        "{}", fmt::join(std::span(repair.dropped).first(std::min(count, kMaxNamed)), ", "));
    std::ranges::replace_if(
        keys, [](unsigned char c) { return c < ' ' || c > '~'; }, '?');
    lost += fmt::format(" and {} of its Events and Leases ({:.300})", count, keys);
  }
  return fmt::format("{}; skiff rewrote it from {}, without {}, and kept the damaged file in {}",
                     repair.damage, source, lost, repair.kept_in);
}

Task<Result<std::string>> repair_database(Datastore* datastore) {
  SKIFF_CO_TRY(const auto done, co_await datastore->database->repair(datastore->store.get()));
  co_return describe_repair(done, "memory");
}

// The table. docs/internals/store.md lists what it does not have yet.
std::vector<ScrubbedFile> scrubbed_files(Datastore& datastore) {
  std::vector<ScrubbedFile> table;
  if (store::RepairableLog* database = datastore.database) {
    table.push_back({
        .name = kDatabaseName,
        .check = [database](store::CheckScope scope) { return database->check(scope); },
        .is_damaged = [database] { return database->is_damaged(); },
        .repair = [&datastore] { return repair_database(&datastore); },
    });
  }
  return table;
}

}  // namespace

Scrubber::Scrubber(Env env, const daemon::NodeOptions& node, Datastore& datastore,
                   daemon::Supervision& supervision)
    : env_(env),
      node_(node),
      supervision_(supervision),
      reports_path_(node.data_dir + "/damaged/repairs.json") {
  for (ScrubbedFile& file : scrubbed_files(datastore)) {
    repair_counter(file.name);
    entries_.push_back({.file = std::move(file)});
  }
  load_reports();
  if (datastore.database == nullptr) return;
  if (const auto repair = datastore.database->repair_at_start())
    add_report(kDatabaseName, describe_repair(*repair, "its intact records"));
}

metrics::Counter& Scrubber::repair_counter(const std::string& file) const {
  return env_.metrics->counter("skiff_data_repairs_total",
                               "Repairs of damaged files in the data directory.", {"file"}, {file});
}

void Scrubber::load_reports() {
  auto stored = api::read_record<std::vector<RepairReport>>(reports_path_);
  if (!stored && stored.error().code != Code::not_found)
    log::warn("scrubber", "failed to read the earlier repairs", {{"error", stored.error()}});
  if (stored) reports_ = std::move(*stored);
  for (RepairReport& report : reports_) {
    const auto time = parse_clamped_time(report.time);
    const Duration age = time && report.announced ? env_.clock->wall() - *time : Duration::zero();
    report.shown_until = env_.clock->now() + (kReportLifetime - std::max(age, Duration::zero()));
  }
}

void Scrubber::add_report(std::string file, std::string what) {
  log::error("scrubber", "repaired a damaged file; check the disk", {{"repair", what}});
  if (reports_.size() >= kMaxReports) reports_.erase(reports_.begin());
  reports_.push_back({format_time(env_.clock->wall()), std::move(file), std::move(what), false,
                      env_.clock->now() + kReportLifetime});
  reports_saved_ = false;
}

void Scrubber::announce_reports() {
  for (RepairReport& report : reports_) {
    if (std::exchange(report.announced, true)) continue;
    reports_saved_ = false;
    repair_counter(report.file).add();
    supervision_.warn_about_node("DataRepaired", report.what + "; the disk may be failing");
  }
}

Task<void> Scrubber::save_reports() {
  if (reports_saved_) co_return;
  const std::string text = api::record_json(reports_) + "\n";
  const Result<void> saved =
      co_await env_.blocking->run([&] { return files::write_private(reports_path_, text); });
  reports_saved_ = true;  // a failing disk is not retried: the log has the report too
  if (!saved) log::warn("scrubber", "failed to record a repair", {{"error", saved.error()}});
}

Task<void> Scrubber::check(Entry* entry) {
  const Result<void> checked = co_await entry->file.check(store::CheckScope::all);
  entry->next_check = env_.clock->now() + (checked ? kCheckInterval : kCheckRetryDelay);
  if (!checked) {
    if (co_await stop_requested()) co_return;
    log::warn("scrubber", "failed to check a file", {{"error", checked.error()}});
    entry->failure =
        fmt::format("failed to check {}: {}", entry->file.name, checked.error().message);
    co_return;
  }
  entry->failure.clear();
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
  entry->failure.clear();
  if (done) co_return add_report(entry->file.name, *done);
  log::error("scrubber", "failed to repair a damaged file", {{"error", done.error()}});
  entry->failure = fmt::format("failed to repair {}: {}", entry->file.name, done.error().message);
}

Task<void> Scrubber::run() {
  for (;;) {
    announce_reports();
    co_await save_reports();
    if (entries_.empty()) co_return;
    co_await env_.clock->sleep_for(kScrubberTick);
    for (Entry& entry : entries_) {
      if (!entry.file.is_damaged() && env_.clock->now() >= entry.next_check) co_await check(&entry);
      if (entry.file.is_damaged() && env_.clock->now() >= entry.next_repair)
        co_await repair(&entry);
    }
  }
}

Task<void> Scrubber::finish() {
  for (Entry& entry : entries_) {
    if (!entry.file.is_damaged()) {
      const Result<void> checked =
          co_await with_timeout(*env_.clock, kLastCheckTimeout, entry.file.name,
                                entry.file.check(store::CheckScope::current));
      if (!checked) log::warn("scrubber", "failed to check a file", {{"error", checked.error()}});
    }
    if (entry.file.is_damaged()) co_await repair(&entry);
  }
  co_await save_reports();
}

void Scrubber::append_warnings(cmdutil::StatusWarnings& warnings) const {
  const std::string suspect = "the disk that holds " + node_.data_dir + " may be failing";
  for (const RepairReport& report : reports_) {
    if (env_.clock->now() >= report.shown_until) continue;
    warnings.push_back({fmt::format("server {} repaired {} at {}: {}", node_.node_name, report.file,
                                    report.time, report.what),
                        suspect + ": take a snapshot, and check or replace the disk"});
  }
  for (const Entry& entry : entries_) {
    const bool damaged = entry.file.is_damaged();
    if (!damaged && entry.failure.empty()) continue;
    const std::string what =
        entry.failure.empty() ? entry.file.name + " is damaged" : entry.failure;
    warnings.push_back({fmt::format("server {}: {}", node_.node_name, what),
                        damaged ? suspect + ": take a snapshot, free up space, and do not restart "
                                            "the server before skiff has repaired the file"
                                : "skiff retries"});
  }
}

}  // namespace skiff::server
