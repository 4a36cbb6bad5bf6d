#include "skiff/program/daemon/crash_history.hpp"

#include <fnmatch.h>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/crash_report.hpp"
#include "skiff/lib/base/files.hpp"

namespace skiff::daemon {
namespace {

constexpr std::int64_t kCrashesToQuarantine = 2;
constexpr std::int64_t kCrashLoopSeconds = 600;
// Many objects from one template would otherwise each crash the process.
constexpr std::ptrdiff_t kObjectsToQuarantineNamespace = 3;
constexpr std::size_t kMaxCrashReports = 10;
constexpr std::size_t kMaxCrashCounts = 500;

struct CrashCount {
  Subject subject;
  std::int64_t crashes = 0;
  std::int64_t last_crash = 0;  // Unix time in seconds
  bool quarantined = false;

  void json_fields(api::JsonFields& f) {
    f("component", subject.component);
    f("operation", subject.operation);
    f("resource", subject.resource);
    f("name", subject.name);
    f("uid", subject.uid);
    f("namespace", subject.ns);
    f("crashes", crashes);
    f("lastCrash", last_crash);
    f("quarantined", quarantined);
  }
};

struct CrashCounts {
  std::string build;
  std::vector<CrashCount> objects;

  void json_fields(api::JsonFields& f) {
    f("buildID", build);
    f("objects", objects);
  }
};

// The counts of another build are dropped, because this one may have the fix.
std::vector<CrashCount> read_crash_counts(const std::string& path) {
  const auto document = api::read_record<CrashCounts>(path);
  if (!document && document.error().code == Code::not_found) return {};
  if (!document) {
    log::warn("process", "failed to read the quarantine list; no object is quarantined",
              {{"path", path}, {"error", document.error()}});
    return {};
  }
  return document->build == build_id() ? document->objects : std::vector<CrashCount>();
}

Result<void> write_crash_counts(const std::string& path, const std::vector<CrashCount>& counts) {
  const CrashCounts document{build_id(), counts};
  return files::write_private(path, api::record_json(document) + "\n");
}

// In a crash loop of one operation, an object's first crash is evidence enough.
Result<void> count_crash(const std::string& path, const Subject& subject, WallTime time) {
  const std::int64_t now =
      std::chrono::floor<std::chrono::seconds>(time).time_since_epoch().count();
  std::vector<CrashCount> counts = read_crash_counts(path);
  std::int64_t recent = 0;
  for (const CrashCount& c : counts) {
    if (c.subject.component == subject.component && c.subject.operation == subject.operation &&
        std::abs(now - c.last_crash) < kCrashLoopSeconds) {
      recent += c.crashes;
    }
  }
  auto known = std::ranges::find(counts, subject, &CrashCount::subject);
  if (known == counts.end()) {
    if (counts.size() >= kMaxCrashCounts) counts.erase(counts.begin());
    known = counts.insert(counts.end(), {subject});
  }
  known->last_crash = now;
  known->quarantined = ++known->crashes >= kCrashesToQuarantine || recent >= kCrashesToQuarantine;
  return write_crash_counts(path, counts);
}

// Oldest first.
std::vector<std::string> crash_reports_in(const std::string& directory) {
  constexpr const char* kArchived = R"(crash-????-??-??T??????.??????Z.txt)";
  std::vector<std::string> out;
  for (const std::string& name : files::list_or_empty(directory)) {
    if (::fnmatch(kArchived, name.c_str(), 0) == 0) out.push_back(directory + "/" + name);
  }
  return out;
}

}  // namespace

Subject whole_namespace(Subject subject) {
  subject.name.clear();
  subject.uid.clear();
  return subject;
}

std::string CrashHistory::archive_latest(WallTime now) const {
  const auto text = files::read(latest_report_path());
  if (!text) return "";
  const std::vector<std::string> older = crash_reports_in(directory_);
  std::error_code ec;
  for (std::size_t i = 0; i + kMaxCrashReports <= older.size(); ++i) {
    std::filesystem::remove(older[i], ec);
  }
  std::string time = format_micro_time(now);
  std::erase(time, ':');
  const std::string path = directory_ + "/crash-" + time + ".txt";
  std::filesystem::rename(latest_report_path(), path, ec);
  if (ec) return latest_report_path();  // not counted, or each start would count it again

  CrashReport report = parse_crash_report(*text);
  log::error("process", "the previous process crashed",
             {{"cause", report.cause}, {"report", path}});
  if (report.subject.operation.empty() || report.build_id != build_id()) return path;
  // Nothing could be deleted to end a client's quarantine, so the crash loop pauses it instead.
  if (report.subject.operation == kRequestOperation) return path;
  if (report.subject.operation == kLoadOperation) report.subject.component = "apiserver";
  if (const Result<void> counted = count_crash(counts_path(), report.subject, now); !counted) {
    log::error("process", "failed to write the quarantine list", {{"error", counted.error()}});
  }
  return path;
}

std::vector<Subject> CrashHistory::quarantined() const {
  std::vector<Subject> out;
  for (CrashCount& count : read_crash_counts(counts_path())) {
    if (count.quarantined) out.push_back(std::move(count.subject));
  }
  std::vector<Subject> namespaces;
  for (const Subject& subject : out) {
    // Without a resource, nothing could be deleted to end the quarantine.
    if (!subject.resource.empty()) namespaces.push_back(whole_namespace(subject));
  }
  for (auto at = namespaces.begin(); at != namespaces.end(); ++at) {
    if (std::count(namespaces.begin(), at + 1, *at) == kObjectsToQuarantineNamespace) {
      out.push_back(*at);
    }
  }
  return out;
}

Result<void> CrashHistory::forget(const Subject& subject) const {
  std::vector<CrashCount> counts = read_crash_counts(counts_path());
  std::erase_if(counts, [&](const CrashCount& count) { return count.subject == subject; });
  return write_crash_counts(counts_path(), counts);
}

}  // namespace skiff::daemon
