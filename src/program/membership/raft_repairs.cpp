// Keeps and reports the files that a Raft member replaces with the state of the others.
#include "raft_membership.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/scrubber.hpp"
#include "skiff/program/membership/lost_state.hpp"

namespace skiff::membership {
namespace {

constexpr const char* kOverruledEvidence = "this server had them, but the others did not";

}  // namespace

void RaftMembership::set_repair_options(raft::RaftOptions& o, const store::SqliteOptions& sqlite,
                                        const store::RepairOptions& repair) {
  const std::string& data_dir = node_.data_dir;
  // After archive_lost_branch(), the files are missing on purpose.
  const bool is_expected = PendingRestore::exists(data_dir) && !path_exists(sqlite.path);
  o.spool_directory = data_dir;
  o.recreate_inner = [this, sqlite, repair]() -> Result<std::unique_ptr<store::Log>> {
    if (kept_in_.empty()) {
      SKIFF_TRY(kept_in_, daemon::archive_damaged_database(node_.data_dir));
      log::warn("membership", "moved the damaged database away", {{"directory", kept_in_}});
    } else {  // what a failed attempt has left must not displace the copy
      std::error_code ec;
      for (const char* part : {"-wal", "-mark", ""})
        std::filesystem::remove(sqlite.path + part, ec);
    }
    return store::open_repairable_log(env_, sqlite, repair);
  };
  o.on_inner_replaced = [this, quiet = is_expected](const std::string& damage) mutable {
    const std::string kept_in = std::exchange(kept_in_, "");
    if (std::exchange(quiet, false)) return;
    daemon::report_repair(node_.data_dir, "state.db",
                          fmt::format("{}; skiff copied it from another server, without its change "
                                      "history, and kept the damaged file in {}",
                                      damage, kept_in));
  };
  if (!is_expected)
    o.on_entries_repaired = std::bind_front(daemon::report_repair, data_dir, "raft");
  o.on_overruled = std::bind_front(&RaftMembership::record_lost_branch, this);
}

void RaftMembership::record_lost_branch(raft::Overruled what) {
  overruled_ = what == raft::Overruled::log;
  const PendingRestore pending = store_ != nullptr ? PendingRestore::of(*store_, kOverruledEvidence)
                                                   : PendingRestore{kOverruledEvidence, 0, {}};
  if (const Result<void> written = pending.write(node_.data_dir); !written)
    log::error("membership", "failed to record the lost state", {{"error", written.error()}});
}

// The next start then fetches the state of the others, as after the loss of both.
Result<void> RaftMembership::archive_lost_branch() {
  if (!std::exchange(overruled_, false)) return {};
  SKIFF_TRY(const std::string kept_in, daemon::archive_damaged_database(node_.data_dir));
  SKIFF_CHECK(archive_raft_log(node_.data_dir, kept_in));
  PendingRestore pending = PendingRestore::read(node_.data_dir);
  pending.evidence =
      fmt::format("{}; its database and Raft log are kept in {}", kOverruledEvidence, kept_in);
  return pending.write(node_.data_dir);
}

}  // namespace skiff::membership
