#include "skiff/program/daemon/crash_loop.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::daemon {
namespace {

// The quarantine of a whole namespace's objects takes four crashes.
constexpr std::int64_t kToleratedWeakDeaths = 5;
constexpr std::int64_t kStrikesToPause = 2;
constexpr std::int64_t kStrikesToStopWithoutCause = 3, kStrikesToStop = 7;
constexpr std::size_t kMaxSuspects = 8;
constexpr Backoff kPauseLengths(2min, 1h);
constexpr Duration kMinProbation = 10min;
constexpr Duration kLongestRunInLoop = 24h;
// The file is overwritten in place, which needs no free space and no journal commit.
constexpr std::size_t kRunRecordBytes = 4096;

// All other namespaces depend on it.
bool is_essential(std::string_view ns) { return ns == "kube-system"; }

std::string printable_object(std::string_view resource, std::string_view name) {
  std::string text = fmt::format("{} {}", resource, name);
  return std::string(make_printable(text));
}

bool has_suspect(const std::vector<Suspect>& suspects, const WorkOrigin& origin) {
  return std::ranges::any_of(suspects, [&](const Suspect& s) { return s.is(origin); });
}

std::int64_t whole_seconds(Duration time) { return time / 1s; }

}  // namespace

void Suspect::json_fields(api::JsonFields& f) {
  f("namespace", ns);
  f("object", object);
}

void json_fields(api::JsonFields& f, Restriction& restriction) {
  if (f.reading()) {
    const auto last = static_cast<std::uint64_t>(Restriction::no_extensions);
    restriction = static_cast<Restriction>(f.read_integer(0, last));
  } else {
    f.out() = static_cast<std::int64_t>(restriction);
  }
}

void CrashLoopState::json_fields(api::JsonFields& f) {
  f("weakDeaths", weak_deaths);
  f("strikes", strikes);
  f("retries", retries);
  f("longestRunSeconds", longest_run_seconds);
  f("paused", paused);
  f("restriction", restriction);
}

void CrashLoop::Record::json_fields(api::JsonFields& f) {
  f("buildID", build);
  f("bootID", boot_id);
  f("startSeconds", start_seconds);
  f("state", state);
  f("retry", retry);
  if (!f.reading()) return;
  f("oomKills", oom_kills);
  f("peakBytes", peak_bytes);
  f("busiest", busiest);
  f("busiestBytes", busiest_bytes);
}

void CrashLoopState::add(const Death& death) {
  using enum Restriction;
  if (death.uptime <= kLongestRunInLoop)
    longest_run_seconds = std::max(longest_run_seconds, whole_seconds(death.uptime));
  if (death.evidence == Death::Evidence::none) return lift();
  // An hour without components would cost more than such a death does.
  if (!death.is_implicated && death.uptime > kMinProbation) retries = 0;
  if (death.evidence == Death::Evidence::weak && ++weak_deaths <= kToleratedWeakDeaths) return;
  if (++strikes < kStrikesToPause) return;
  const Suspect& suspect = death.suspect;
  const bool is_new = !(suspect.ns.empty() && suspect.object.empty()) &&
                      !is_essential(suspect.ns) && paused.size() < kMaxSuspects &&
                      !has_suspect(paused, {suspect.ns, suspect.object});
  const bool pauses = is_new && death.is_implicated;
  if (restriction == none) {
    if (strikes >= (pauses ? kStrikesToStop : kStrikesToStopWithoutCause)) restriction = api_only;
  } else if (restriction == api_only) {
    restriction = administrators_only;
  } else if (!pauses) {
    restriction = no_extensions;
  }
  const bool is_named = is_new && !suspect.ns.empty() && restriction == api_only;
  if (pauses || is_named) paused.push_back(suspect);
}

bool CrashLoopState::skips(const Activity::View& work) const {
  if (work.operation == kLoadOperation) return restriction == Restriction::no_extensions;
  if (work.operation == kRequestOperation) {
    if (work.resource == kUserRequest && restriction >= Restriction::administrators_only)
      return true;
    return has_suspect(paused, {work.ns, printable_object(work.resource, work.name)});
  }
  constexpr std::string_view kOperations[] = {"reconcile", "scheduling", "sync", "rules"};
  const bool is_api_service =
      work.ns == "default" && work.name == "kubernetes" && work.resource == "v1/services";
  return !work.ns.empty() && has_suspect(paused, {work.ns, ""}) && !is_api_service &&
         std::ranges::count(kOperations, work.operation) > 0;
}

void CrashLoopState::lift() {
  paused.clear();
  restriction = Restriction::none;
  strikes = std::min(strikes, kStrikesToPause - 1);
}

Duration CrashLoopState::pause() const {
  return kPauseLengths.after(std::min<std::int64_t>(retries, 100) + 1);
}

Duration CrashLoopState::probation() const {
  const auto run =
      std::clamp<std::int64_t>(longest_run_seconds, 0, whole_seconds(kLongestRunInLoop));
  return std::max<Duration>(kMinProbation, 2 * std::chrono::seconds(run));
}

// The kernel's counter also rises for pods, and other programs kill a process for its memory too.
// Some namespace is always the busiest, so only the memory that it took implicates it.
Death CrashLoop::death_of(const Record& previous, const std::optional<CrashReport>& report) const {
  using enum Death::Evidence;
  const bool same_boot = previous.boot_id == record_.boot_id;
  const std::chrono::seconds uptime(
      same_boot ? record_.start_seconds -
                      std::clamp<std::int64_t>(previous.start_seconds, 0, record_.start_seconds)
                : 0);
  if (report && !report->subject.operation.empty()) {
    const Subject& s = report->subject;
    const Suspect suspect{s.ns, printable_object(s.resource, s.name)};
    if (s.operation == kRequestOperation) return {strong, suspect, true, uptime};
    return {weak, s.ns.empty() ? Suspect() : suspect, true, uptime};
  }
  const auto eighth = static_cast<std::int64_t>(memory_left_at(Pressure::critical));
  const bool kernel_has_killed = same_boot && record_.oom_kills > previous.oom_kills;
  Death death{kernel_has_killed ? weak : none, previous.busiest, previous.busiest_bytes >= eighth,
              uptime};
  if (report || previous.peak_bytes >= (kernel_has_killed ? 1 : 7) * eighth)
    death.evidence = strong;
  return death;
}

CrashLoop::CrashLoop(const std::string& data_dir, const std::optional<CrashReport>& report,
                     TimePoint now, Restriction least)
    : path_(data_dir + "/crashes/running.json") {
  record_.build = build_id();
  record_.boot_id = trim(files::read_or_empty("/proc/sys/kernel/random/boot_id"));
  record_.start_seconds = whole_seconds(now.time_since_epoch());
  record_.oom_kills = oom_kills_since_boot();
  const Result<Record> previous = api::read_record<Record>(path_);
  // Another build may have the fix. A power cut can leave the file unreadable.
  const bool continues = previous && previous->build == build_id();
  if (continues) record_.state = previous->state;
  if (continues && !previous->retry) {
    record_.state.add(death_of(*previous, report));
    log::info("process", "the previous process did not shut down",
              {{"peak_bytes", previous->peak_bytes},
               {"oom_kills", record_.oom_kills},
               {"previous_oom_kills", previous->oom_kills},
               {"counted_deaths", record_.state.strikes}});
  } else if (!continues && (previous || previous.error().code != Code::not_found)) {
    log::info("process", "the previous process did not shut down; its deaths are not counted",
              {{"cause", previous ? "it was another build" : previous.error().message}});
  }
  record_.state.restriction = std::max(record_.state.restriction, least);
  ::mkdir((data_dir + "/crashes").c_str(), 0700);
  file_ = UniqueFd(::open(path_.c_str(), O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
  if (!file_) {
    log::warn("process", "failed to record the start, so a crash loop may not be noticed",
              {{"error", errno_error(errno, "failed to open " + path_)}});
  }
  write(record_);
  if (!continues && !record_.state.is_reduced()) return;
  sampler_.emplace(
      [paused = record_.state.paused](const WorkOrigin& origin) {
        return is_essential(origin.ns) || has_suspect(paused, origin);
      },
      [this, json = api::record_json(record_)](const WorkProfile& profile) {
        write(json, profile);
      });
}

void CrashLoop::write(const Record& record) const {
  write(api::record_json(record), {.oom_kills = record.oom_kills});
}

void CrashLoop::write(std::string_view record, const WorkProfile& profile) const {
  if (!file_) return;
  std::array<char, kRunRecordBytes> text;
  text.fill(' ');
  fmt::format_to_n(text.data(), text.size(),
                   R"({},"oomKills":{},"peakBytes":{},"busiestBytes":{},)"
                   R"("busiest":{{"namespace":"{}","object":"{}"}}}})",
                   record.substr(0, record.rfind('}')), profile.oom_kills, profile.peak_bytes,
                   profile.busiest_bytes, profile.busiest.ns, profile.busiest.object);
  if (::pwrite(file_.get(), text.data(), text.size(), 0) >= 0) return;
  log::warn("process", "failed to update a file, so a crash loop may not be noticed",
            {{"error", errno_error(errno, "failed to write " + path_)}});
}

void CrashLoop::end_probation() {
  sampler_.reset();
  record_.state = {};
  record_.oom_kills = oom_kills_since_boot();
  write(record_);
}

void CrashLoop::prepare_retry() {
  sampler_.reset();
  record_.retry = true;
  Record next = record_;
  next.state.lift();
  ++next.state.retries;
  write(next);
}

void CrashLoop::end_run() {
  sampler_.reset();
  if (file_ && !record_.retry) ::unlink(path_.c_str());
  file_ = UniqueFd();
}

}  // namespace skiff::daemon
