// `skiff prepare`: prepares a host for local clusters without root, and undoes that.
#include <fcntl.h>
#include <unistd.h>

#include <cstdio>

#include "commands.hpp"
#include "prepare/plan.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/stored_formats.hpp"
#include "skiff/program/cmdutil/lock_file.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/prepare_command.hpp"

namespace skiff::install {
namespace {

constexpr const char* kPreparedPath = "/etc/skiff.prepared";
constexpr formats::StoredFormat kPreparedFormat{"skiff.prepared", 1};

// The changes in the order in which they were made. Each is recorded before it is made.
struct PreparedRecord {
  std::vector<Preparation> changes;

  void json_fields(api::JsonFields& f) { f.required("changes", changes); }

  static Result<PreparedRecord> read() {
    if (!cmdutil::path_exists(kPreparedPath)) return PreparedRecord{};
    SKIFF_TRY(const api::Value document, api::read_json_file(kPreparedPath));
    SKIFF_CHECK(kPreparedFormat.check(document[formats::kVersionMember].as_int(), kPreparedPath));
    Result<PreparedRecord> record = api::decode_record<PreparedRecord>(document);
    return record ? record : annotate(record.error(), kPreparedPath);
  }

  Result<void> write() const {
    if (changes.empty()) {
      if (::unlink(kPreparedPath) == 0 || errno == ENOENT) return {};
      return errno_error(errno, std::string("failed to remove ") + kPreparedPath);
    }
    return files::write_public(kPreparedPath,
                               kPreparedFormat.with_version(api::record_json(*this)) + "\n");
  }

  Result<void> undo_last() {
    std::vector<std::string> report;
    const Result<void> undone = undo_change(changes.back(), report);
    for (const std::string& line : report) print_out("{}.\n", line);
    SKIFF_CHECK(undone);
    changes.pop_back();
    return write();
  }
};

// Excludes other runs of this command, without leaving a file.
Result<UniqueFd> lock_preparation() {
  UniqueFd etc(::open("/etc", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (etc.get() < 0) return errno_error(errno, "failed to open /etc");
  SKIFF_CHECK(cmdutil::lock_if_named(etc.get(), "/etc"));
  return etc;
}

Result<void> make_changes(std::vector<Preparation> changes) {
  SKIFF_TRY(PreparedRecord record, PreparedRecord::read());
  for (Preparation& change : changes) {
    print_out("{}.\n", describe(change));
    (void)std::fflush(stdout);
    SKIFF_CHECK(complete(change));
    record.changes.push_back(change);
    SKIFF_CHECK(record.write());
    if (const Result<void> made = make_change(change); !made) {
      (void)record.undo_last();  // or else it stays in the record
      return made;
    }
  }
  return {};
}

Result<int> undo_preparation() {
  SKIFF_TRY(PreparedRecord record, PreparedRecord::read());
  if (record.changes.empty()) print_out("skiff prepare has changed nothing on this host.\n");
  while (!record.changes.empty()) SKIFF_CHECK(record.undo_last());
  return 0;
}

int report_obstacles(const PreparationPlan& plan) {
  (void)std::fflush(stdout);
  for (const std::string& line : plan.obstacles) print_err("skiff prepare: {}\n", line);
  return plan.obstacles.empty() ? 0 : 1;
}

std::optional<cmdutil::LocalUser> user_to_prepare() {
  return ::geteuid() == 0 ? cmdutil::sudo_user() : cmdutil::user_by_id(::geteuid());
}

}  // namespace

Result<int> prepare_main(cmdutil::CommandLine& line) {
  const bool& ports =
      line.value<bool>("ports", false, "",
                       "also allow ports 80 and 443; this opens the ports from 80 on to all users");
  const bool& dry_run = line.value<bool>("dry-run", false, "", "only print the changes");
  const bool& undo = line.value<bool>(
      "undo", false, "", "undo the changes of all earlier runs; delete your clusters first");
  SKIFF_CHECK(line.parse(
      "usage: sudo skiff prepare [--ports]\n"
      "       sudo skiff prepare --undo\n\n"
      "Prepares this host for local clusters without root: gives the user subordinate IDs, and "
      "allows\nuser namespaces for skiff where AppArmor restricts them. Prints and records each "
      "change.\n"));
  if (undo && (ports || dry_run)) return bad_request("--undo takes no other flag");
  if (!dry_run && ::geteuid() != 0) {
    const char* flag = undo ? " --undo" : ports ? " --ports" : "";
    return bad_request("must be run as root: " + cmdutil::prepare_command() + flag);
  }
  SKIFF_TRY(const UniqueFd lock, lock_preparation());
  if (undo) return undo_preparation();
  const PreparationPlan plan =
      plan_preparation({user_to_prepare(), cmdutil::running_program(), ports});
  if (plan.changes.empty()) {
    if (plan.obstacles.empty()) print_out("This host is prepared; nothing needs to change.\n");
  } else if (dry_run) {
    for (const Preparation& change : plan.changes) print_out("{}.\n", describe(change));
    print_out("Nothing was changed, because of --dry-run.\n");
  } else {
    SKIFF_CHECK(make_changes(plan.changes));
    print_out("Done. Running clusters need skiff stop and skiff up. To undo this: {} --undo\n",
              cmdutil::prepare_command());
  }
  return report_obstacles(plan);
}

}  // namespace skiff::install
