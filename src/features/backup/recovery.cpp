#include "recovery.hpp"

#include <fmt/ranges.h>

#include <filesystem>
#include <ranges>

#include "encrypted_snapshot.hpp"
#include "lost_objects.hpp"
#include "skiff/features/backup/staging_directory.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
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

struct LoadedSnapshot {
  store::SnapshotInfo info;
  ClusterState state;
};

Result<LoadedSnapshot> load_own_snapshot(const std::string& path, const RestoreRequest& r,
                                         const store::EncryptorPtr& encryptor,
                                         const std::string& stage) {
  std::string file = path;
  if (is_encrypted(path)) {
    if (r.passphrase_file.empty()) return bad_request(path + " needs its passphrase file");
    SKIFF_TRY(const Passphrase passphrase, read_passphrase(r.passphrase_file, false));
    SKIFF_CHECK(decrypt_snapshot(path, passphrase, stage));
    file = stage + "/state.snapshot";
  }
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
  const std::vector<std::string> names = list_snapshots(r.path);
  for (const std::string& name : names | std::views::reverse) {
    Result<LoadedSnapshot> loaded = load_own_snapshot(r.path + "/" + name, r, encryptor, stage);
    // A full disk is no reason to go back further.
    if (loaded || loaded.error().code == Code::unavailable) return loaded;
    log::warn("backup", "skipping a snapshot", {{"error", loaded.error()}});
  }
  return Error{Code::not_found, "there is no usable snapshot in " + r.path};
}

Result<store::Salvage> read_remains(const std::string& data_dir, const store::Encryptor* encryptor,
                                    const std::vector<store::Record>& snapshot) {
  const std::string database = data_dir + "/state.db";
  if (!membership::is_only_member(data_dir))
    return store::salvage_database(database, encryptor, snapshot);
  raft::EntriesOptions entries;
  entries.directory = data_dir + "/raft";
  entries.existed = daemon::NodeRecord::read(data_dir).datastore == "raft";
  return raft::salvage_member(entries, database, encryptor, snapshot);
}

Result<void> archive_raft_log(const std::string& data_dir, const std::string& kept_in) {
  if (!cmdutil::path_exists(data_dir + "/raft")) return {};
  std::error_code ec;
  std::filesystem::remove_all(kept_in + "/raft", ec);  // the third directory is reused
  return files::rename_durably(data_dir + "/raft", kept_in + "/raft");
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
  SKIFF_CO_CHECK(archive_raft_log(data_dir, kept_in));
  SKIFF_CO_CHECK(install_database(sqlite.path, data_dir));
  co_return daemon::forget_datastore(data_dir);
}

void omit_expendable(std::vector<std::string>& keys) {
  std::erase_if(keys, [ranges = membership::expendable_keys()](const std::string& key) {
    return key.starts_with("/skiff/counters/") ||
           std::ranges::any_of(ranges, [&](const store::Range& r) { return r.contains(key); });
  });
}

// Names the first few.
std::string describe_keys(std::vector<std::string> keys) {
  constexpr std::size_t kMaxNamed = 5;
  const std::size_t count = keys.size();
  keys.resize(std::min(count, kMaxNamed));
  for (std::string& key : keys) key = describe_key(key);
  return fmt::format("{:.300}{}", join(keys, ", "), count > kMaxNamed ? ", ..." : "");
}

// Compares with what the damaged database still has.
std::string describe_lost_writes(const store::Salvage& found, store::Revision snapshot) {
  std::vector<std::string> keys = found.lost;
  for (const store::Record& record : found.state) {
    if (record.item->modified > snapshot) keys.push_back(record.item->key);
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
  if (found.incomplete) {
    lines.emplace_back(
        "some records are unreadable, with their names: other objects may be missing or outdated");
  }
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
  std::vector<store::Record> earlier;
  if (snapshot) earlier = std::move(snapshot->state.records);
  const store::EncryptorPtr reader = encryption->encryptor();
  SKIFF_CO_TRY(store::Salvage found, read_remains(r.data_dir, reader.get(), earlier));
  if (found.state.empty()) co_return invalid("nothing is readable in " + r.data_dir + "/state.db");
  if (snapshot) found.revision = std::max(found.revision, snapshot->info.revision);
  ClusterState state{store::revision_after_fork(found.revision, env.clock->wall()),
                     std::move(found.state)};
  const bool lossless = found.is_lossless();
  std::vector<std::string> lines = describe_losses(found);
  if (!lossless) {
    std::ranges::move(protect_dependents(state), std::back_inserter(lines));
    announce_restore(state);
  }
  // A second salvage could not repeat the list, so nothing changes until it is delivered.
  for (const std::string& line : lines) print_out("{}\n", line);
  SKIFF_CO_CHECK(annotate(flush_output(), "the database is unchanged"));
  std::string summary =
      fmt::format("salvaged {} keys, {}{}; the change history starts anew", state.records.size(),
                  snapshot ? "with the help of " + snapshot->info.path : "without a snapshot",
                  lines.empty() ? "; no object is lost" : "");
  const auto report = [&](const std::string& kept_in) {
    summary += "; the damaged files are kept in " + kept_in;
    daemon::report_repair(r.data_dir, "state.db", "skiff snapshot salvage has " + summary);
  };
  SKIFF_CO_CHECK(co_await replace_database(env, r.data_dir, stage.path(), std::move(state),
                                           encryption->encryptor(), report));
  print_out("{}\nstart the server to use it\n", summary);
  co_return Result<void>();
}

Task<Result<bool>> repair_only_member(Env env, std::string data_dir, store::EncryptorPtr encryptor,
                                      std::string damage) {
  SKIFF_CO_TRY(store::Salvage found, read_remains(data_dir, encryptor.get(), {}));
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
  SKIFF_CO_CHECK(
      co_await replace_database(env, data_dir, stage.path(), std::move(state), encryptor, report));
  co_return true;
}

Task<Result<void>> restore_newest_snapshot(Env env, RestoreRequest r, store::EncryptorPtr encryptor,
                                           std::string damage) {
  StagingDirectory stage(r.data_dir);
  SKIFF_CO_CHECK(stage.make());
  SKIFF_CO_TRY(LoadedSnapshot snapshot, load_newest_snapshot(r, encryptor, stage.path()));
  store::Revision known = snapshot.info.revision;
  std::string lost;
  const store::KeepEncrypted keys_only;
  if (const auto found = read_remains(r.data_dir, &keys_only, {})) {
    lost = describe_lost_writes(*found, known);
    known = std::max(known, found->revision);
  }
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
