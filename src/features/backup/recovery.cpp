#include "recovery.hpp"

#include <fmt/ranges.h>

#include <filesystem>

#include "encrypted_snapshot.hpp"
#include "later_snapshots.hpp"
#include "lost_objects.hpp"
#include "skiff/features/backup/staging_directory.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/node/kubelet/seen_pods.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/data_dir_lock.hpp"
#include "skiff/program/daemon/scrubber.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/cluster_pki.hpp"
#include "skiff/program/membership/membership.hpp"
#include "skiff/program/membership/only_member.hpp"
#include "skiff/storage/raft/salvage.hpp"
#include "skiff/storage/store/history_fork.hpp"
#include "skiff/storage/store/salvage.hpp"
#include "snapshot.hpp"
#include "snapshot_options.hpp"

namespace skiff::backup {
namespace {

using membership::describe_key;

struct LoadedSnapshot {
  store::SnapshotInfo info;
  ClusterState state;
};

Result<LoadedSnapshot> load_own_snapshot(const std::string& path, const RestoreRequest& r,
                                         const store::EncryptorPtr& encryptor,
                                         const std::string& stage) {
  SKIFF_TRY(const std::string file, unpack_snapshot(path, r.passphrase_file, stage));
  SKIFF_TRY(store::SnapshotInfo info, verify_snapshot(file, encryptor));
  SKIFF_TRY(const std::string cluster, membership::read_permanent_id(r.data_dir + "/pki"));
  if (info.cluster != cluster) return invalid(path + " belongs to a different cluster");
  SKIFF_TRY(ClusterState state, read_snapshot(file, {.encryptor = encryptor}));
  info.path = path;
  return LoadedSnapshot{std::move(info), std::move(state)};
}

// Fails with not_found if a directory has no usable one.
Result<LoadedSnapshot> load_newest_snapshot(const RestoreRequest& r,
                                            const store::EncryptorPtr& encryptor,
                                            const std::string& stage) {
  if (std::error_code ec; std::filesystem::is_regular_file(r.path, ec))
    return load_own_snapshot(r.path, r, encryptor, stage);
  for (const ListedSnapshot& listed : snapshots_after(r.path, 0)) {
    Result<LoadedSnapshot> loaded = load_own_snapshot(listed.path, r, encryptor, stage);
    // A full disk is no reason to go back further.
    if (loaded || loaded.error().code == Code::unavailable) return loaded;
    log::warn("backup", "skipping a snapshot", {{"error", loaded.error()}});
  }
  return Error{Code::not_found, "there is no usable snapshot in " + r.path};
}

Result<store::Salvage> read_remains(const std::string& data_dir, const store::Encryptor* encryptor,
                                    const store::SavedState& snapshot) {
  const std::string database = data_dir + "/state.db";
  if (!membership::is_only_member(data_dir))
    return store::salvage_database(database, encryptor, snapshot);
  raft::EntriesOptions entries;
  entries.directory = data_dir + "/raft";
  entries.existed = daemon::NodeRecord::read(data_dir).datastore == "raft";
  return raft::salvage_member(entries, database, encryptor, snapshot);
}

store::SavedState to_saved_state(ClusterState state) {
  const std::vector<store::Range> ranges = membership::expendable_keys();
  for (store::Record& record : state.records) {
    record.is_volatile = std::ranges::any_of(
        ranges, [&](const store::Range& range) { return range.contains(record.item->key); });
  }
  return {state.revision, std::move(state.records)};
}

// Adds to `saved` the versions that an older snapshot has of the `lost` keys. The newest one may
// lack a key if the server was restored from that older one. Returns whether it has added any.
bool take_lost_keys(store::SavedState older, const std::vector<std::string>& lost,
                    store::SavedState& saved) {
  std::erase_if(older.records, [&](const store::Record& record) {
    return !std::ranges::binary_search(lost, record.item->key);
  });
  // Of two records of a key, the later one counts.
  std::ranges::copy(older.records, std::back_inserter(saved.records));
  return !older.records.empty();
}

// Uses `saved`, and then the snapshots of `r` that precede it, one at a time.
Result<store::Salvage> salvage_with_snapshots(const RestoreRequest& r, store::SavedState saved,
                                              const store::EncryptorPtr& encryptor,
                                              const std::string& stage) {
  SKIFF_TRY(store::Salvage found, read_remains(r.data_dir, encryptor.get(), saved));
  for (const ListedSnapshot& listed : snapshots_after(r.path, 0)) {
    if (std::ranges::all_of(found.lost, membership::is_expendable_key)) break;
    if (listed.revision >= saved.revision) continue;
    Result<LoadedSnapshot> older = load_own_snapshot(listed.path, r, encryptor, stage);
    if (!older) log::warn("backup", "skipping a snapshot", {{"error", older.error()}});
    if (!older || !take_lost_keys(to_saved_state(std::move(older->state)), found.lost, saved))
      continue;
    found = {};
    SKIFF_TRY(found, read_remains(r.data_dir, encryptor.get(), saved));
  }
  return found;
}

// Looks for signs of writes after all that was `found`, and returns a line for the user about each.
std::vector<std::string> note_later_writes(const RestoreRequest& r, store::Salvage& found) {
  std::vector<std::string> lines;
  const store::Revision salvaged = found.revision;
  for (const ListedSnapshot& snapshot : snapshots_after(r.path, salvaged)) {
    if (!may_be_own(snapshot, r.data_dir)) continue;
    lines.push_back(snapshot.path + " is newer, but was of no use; it may be damaged");
    found.revision = std::max(found.revision, snapshot.revision);
  }
  for (const auto& [uid, pod] : kubelet::read_seen_pods(r.data_dir + "/kubelet")) {
    if (pod.revision <= salvaged) continue;
    lines.push_back(describe_key("/core/pods/" + pod.name) +
                    ": this node has seen a later version than any that is left");
    found.revision = std::max(found.revision, pod.revision);
  }
  found.incomplete |= !lines.empty();
  return lines;
}

// Fails if a snapshot that is newer than the `used` one may lack only its passphrase. A later
// salvage could not make up for that, because this one makes the database the newer of the two.
Result<void> check_encrypted_snapshots(const RestoreRequest& r, const store::SnapshotInfo* used) {
  if (used != nullptr && is_encrypted(used->path)) return {};  // the passphrase is right
  for (const ListedSnapshot& snapshot : snapshots_after(r.path, used ? used->revision : 0)) {
    if (!is_encrypted(snapshot.path) || !may_be_own(snapshot, r.data_dir)) continue;
    return bad_request(fmt::format(
        "{} may have what the database lacks, but could not be opened; set --passphrase-file to "
        "the file with its passphrase, or move the encrypted snapshots away to do without them; "
        "the database is unchanged",
        snapshot.path));
  }
  return {};
}

// `report` gets the directory of the damaged files, before the new database can be served.
Task<Result<void>> replace_database(Env env, std::string data_dir, std::string stage,
                                    ClusterState state, store::EncryptorPtr encryptor,
                                    std::function<void(const std::string&)> report) {
  store::SqliteOptions sqlite;
  sqlite.path = stage + "/state.db";
  sqlite.encryptor = std::move(encryptor);
  SKIFF_CO_CHECK(co_await build_database(env, sqlite, std::move(state.records), state.revision));
  SKIFF_CO_TRY(const std::string kept_in, daemon::archive_damaged_database(data_dir));
  report(kept_in);
  if (!membership::is_only_member(data_dir)) co_return install_database(sqlite.path, data_dir);
  // No start may find the new database with the old log, or take a missing one for a new cluster.
  SKIFF_CO_CHECK(membership::archive_raft_log(data_dir, kept_in));
  SKIFF_CO_CHECK(install_database(sqlite.path, data_dir));
  co_return daemon::forget_datastore(data_dir);
}

void omit_expendable(std::vector<std::string>& keys) {
  std::erase_if(keys, membership::is_expendable_key);
}

// Names the first few.
std::string describe_keys(std::vector<std::string> keys) {
  constexpr std::size_t kMaxNamed = 5;
  const std::size_t count = keys.size();
  keys.resize(std::min(count, kMaxNamed));
  for (std::string& key : keys) key = describe_key(key);
  return fmt::format("{:.300}{}", join(keys, ", "), count > kMaxNamed ? ", ..." : "");
}

// What the damaged files still have, without the values.
struct RemainingKeys {
  store::Revision revision = 0;
  std::vector<std::string> lost;
  std::vector<std::pair<std::string, store::Revision>> versions;
};

RemainingKeys read_remaining_keys(const std::string& data_dir) {
  const store::KeepEncrypted keys_only;
  Result<store::Salvage> found = read_remains(data_dir, &keys_only, {});
  if (!found) return {};
  RemainingKeys out{found->revision, std::move(found->lost), {}};
  for (const store::Record& record : found->state)
    out.versions.emplace_back(record.item->key, record.item->modified);
  return out;
}

std::string describe_lost_writes(const RemainingKeys& found, store::Revision snapshot) {
  std::vector<std::string> keys = found.lost;
  for (const auto& [key, revision] : found.versions) {
    if (revision > snapshot) keys.push_back(key);
  }
  omit_expendable(keys);
  if (keys.empty()) return "";
  return fmt::format(", including those to {} objects ({})", keys.size(), describe_keys(keys));
}

std::vector<std::string> describe_losses(store::Salvage& found) {
  omit_expendable(found.lost);
  omit_expendable(found.outdated);
  std::vector<std::string> lines;
  for (const std::string& key : found.lost) lines.push_back(describe_key(key) + ": lost");
  for (const std::string& key : found.outdated)
    lines.push_back(describe_key(key) +
                    ": an earlier copy; it may have been changed or deleted since");
  if (found.incomplete)
    lines.emplace_back("not all writes were found: other objects may be missing or outdated");
  return lines;
}

}  // namespace

Task<Result<void>> salvage_data_directory(Env env, RestoreRequest r) {
  const bool is_member = cmdutil::path_exists(r.data_dir + "/server.json");
  const Error has_peers = bad_request(r.data_dir +
                                      " belongs to a high-availability cluster, whose servers "
                                      "repair each other; see docs/guides/high-availability.md");
  if (is_member && !membership::is_only_member(r.data_dir)) co_return has_peers;
  SKIFF_CO_CHECK(annotate(membership::read_permanent_id(r.data_dir + "/pki"),
                          "failed to find a server in " + r.data_dir));
  if (!cmdutil::path_exists(r.data_dir + "/state.db") &&
      daemon::NodeRecord::read(r.data_dir).datastore.empty())
    co_return bad_request(r.data_dir + " has no database to salvage");
  SKIFF_CO_TRY(const UniqueFd lock, co_await daemon::lock_data_dir(env.clock, r.data_dir));
  SKIFF_CO_TRY(const bool is_alone, membership::confirm_only_member(r.data_dir));
  if (is_member && !is_alone) co_return has_peers;
  SKIFF_CO_TRY(const auto encryption, membership::Encryption::open(env, r.encryption()));
  StagingDirectory stage(r.data_dir);
  SKIFF_CO_CHECK(stage.make());
  const bool named = !r.path.empty();
  if (!named) r.path = SnapshotSettings().directory_for(r.data_dir);
  Result<LoadedSnapshot> snapshot = load_newest_snapshot(r, encryption->encryptor(), stage.path());
  if (!snapshot && (named || snapshot.error().code != Code::not_found)) co_return snapshot.error();
  store::SavedState saved;
  if (snapshot) saved = to_saved_state(std::move(snapshot->state));
  SKIFF_CO_TRY(store::Salvage found,
               salvage_with_snapshots(r, std::move(saved), encryption->encryptor(), stage.path()));
  const bool ends_at_snapshot = snapshot && found.revision == snapshot->info.revision;
  std::vector<std::string> lines = note_later_writes(r, found);
  if (found.state.empty() || !found.is_lossless())
    SKIFF_CO_CHECK(check_encrypted_snapshots(r, snapshot ? &snapshot->info : nullptr));
  if (found.state.empty()) co_return invalid("nothing is readable in " + r.data_dir + "/state.db");
  if (ends_at_snapshot && found.incomplete) {
    lines.push_back(fmt::format("nothing is newer than the snapshot: all changes since {} are lost",
                                format_time(snapshot->info.time)));
  }
  ClusterState state{store::revision_after_fork(found.revision, env.clock->wall()),
                     std::move(found.state)};
  const bool lossless = found.is_lossless();
  std::ranges::move(describe_losses(found), std::back_inserter(lines));
  if (!lossless) std::ranges::move(protect_dependents(state), std::back_inserter(lines));
  // Also if nothing seems lost: the fork hides from the agents that the files were an older copy.
  announce_restore(state);
  // A second salvage could not repeat the list, so nothing changes until it is delivered.
  for (const std::string& line : lines) print_out("{}\n", line);
  SKIFF_CO_CHECK(annotate(flush_output(), "the database is unchanged"));
  std::string summary =
      fmt::format("salvaged {} keys, {}{}; the change history starts anew", state.records.size(),
                  snapshot ? "with the help of " + snapshot->info.path : "without a snapshot",
                  lines.empty() ? "; no object is lost" : "");
  const auto report = [&](const std::string& kept_in) {
    summary += "; the replaced files are kept in " + kept_in;
    daemon::report_repair(r.data_dir, "state.db", "skiff snapshot salvage has " + summary);
  };
  SKIFF_CO_CHECK(co_await replace_database(env, r.data_dir, stage.path(), std::move(state),
                                           encryption->encryptor(), report));
  print_out("{}\nstart the server to use it\n", summary);
  co_return Result<void>();
}

Task<Result<bool>> repair_only_member(Env env, RestoreRequest request,
                                      store::EncryptorPtr encryptor, std::string damage) {
  const std::string& data_dir = request.data_dir;
  SKIFF_CO_TRY(store::Salvage found, read_remains(data_dir, encryptor.get(), {}));
  if (!note_later_writes(request, found).empty()) co_return false;
  std::vector<std::string> dropped = found.lost;
  std::ranges::copy(found.outdated, std::back_inserter(dropped));
  std::ranges::sort(dropped);
  const auto is_needed = [ranges = membership::expendable_keys()](const std::string& key) {
    return std::ranges::none_of(ranges, [&](const store::Range& r) { return r.contains(key); });
  };
  if (found.incomplete || found.state.empty() || std::ranges::any_of(dropped, is_needed))
    co_return false;
  std::erase_if(found.state, [&](const store::Record& record) {
    return std::ranges::binary_search(dropped, record.item->key);
  });
  std::string lost = "its change history";
  if (!dropped.empty()) {
    lost += fmt::format(" and {} of its Events and Leases ({})", dropped.size(),
                        describe_keys(dropped));
  }
  const auto report = [&](const std::string& kept_in) {
    daemon::report_repair(data_dir, "state.db",
                          fmt::format("{}; skiff rewrote it from its intact records and the Raft "
                                      "log, without {}, and kept the damaged files in {}",
                                      damage, lost, kept_in));
  };
  StagingDirectory stage(data_dir);
  SKIFF_CO_CHECK(stage.make());
  ClusterState state{store::revision_after_fork(found.revision, env.clock->wall()),
                     std::move(found.state)};
  announce_restore(state);
  SKIFF_CO_CHECK(
      co_await replace_database(env, data_dir, stage.path(), std::move(state), encryptor, report));
  co_return true;
}

Task<Result<void>> restore_newest_snapshot(Env env, RestoreRequest r, store::EncryptorPtr encryptor,
                                           std::string damage) {
  StagingDirectory stage(r.data_dir);
  SKIFF_CO_CHECK(stage.make());
  const RemainingKeys found = read_remaining_keys(r.data_dir);  // first: two states may not fit
  SKIFF_CO_TRY(LoadedSnapshot snapshot, load_newest_snapshot(r, encryptor, stage.path()));
  const std::string lost = describe_lost_writes(found, snapshot.info.revision);
  const store::Revision known = std::max(snapshot.info.revision, found.revision);
  snapshot.state.revision = store::revision_after_fork(known, env.clock->wall());
  announce_restore(snapshot.state);
  const auto report = [&](const std::string& kept_in) {
    daemon::report_repair(
        r.data_dir, "state.db",
        fmt::format(
            "{}; skiff went back to the snapshot {}, so all changes since {} are lost{}; it "
            "kept the damaged files in {}",
            damage, snapshot.info.path, format_time(snapshot.info.time), lost, kept_in));
  };
  co_return co_await replace_database(env, r.data_dir, stage.path(), std::move(snapshot.state),
                                      encryptor, report);
}

}  // namespace skiff::backup
