#include "recovery.hpp"

#include <fmt/ranges.h>

#include <filesystem>
#include <set>

#include "encrypted_snapshot.hpp"
#include "later_snapshots.hpp"
#include "lost_objects.hpp"
#include "skiff/features/backup/staging_directory.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/node/kubelet/seen_pods.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/data_dir_lock.hpp"
#include "skiff/program/daemon/scrubber.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/cluster_pki.hpp"
#include "skiff/program/membership/database_swap.hpp"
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

bool is_event_or_lease(std::string_view key) {
  static const std::vector<store::Range> ranges = membership::expendable_keys();
  return std::ranges::any_of(ranges, [&](const store::Range& r) { return r.contains(key); });
}

bool has_every_object(const store::Salvage& found) {
  return !found.incomplete && !found.state.empty() &&
         (found.verified || (std::ranges::all_of(found.lost, is_event_or_lease) &&
                             std::ranges::all_of(found.outdated, is_event_or_lease)));
}

store::SavedState to_saved_state(ClusterState state) {
  for (store::Record& record : state.records)
    record.is_volatile = is_event_or_lease(record.item->key);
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
    if (found.verified || std::ranges::all_of(found.lost, membership::is_expendable_key)) break;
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

// Names the first few.
std::string list_first(std::vector<std::string> items, std::string_view separator) {
  constexpr std::size_t kMaxNamed = 5;
  const bool has_more = items.size() > kMaxNamed;
  items.resize(std::min(items.size(), kMaxNamed));
  if (has_more) items.emplace_back("...");
  return fmt::format("{:.600}", fmt::join(items, separator));
}

std::vector<std::string> describe_losses(const store::Salvage& found) {
  std::vector<std::string> lines;
  const auto add = [&](const std::vector<std::string>& keys, std::string_view what) {
    for (const std::string& key : keys) {
      if (!membership::is_expendable_key(key))
        lines.push_back(fmt::format("{}: {}", describe_key(key), what));
    }
  };
  add(found.lost, "lost");
  add(found.outdated, "an earlier copy; it may have been changed or deleted since");
  if (found.incomplete)
    lines.emplace_back("not all writes were found: other objects may be missing or outdated");
  return lines;
}

// An earlier version of a Lease would bring back its former holder. Returns their descriptions.
std::vector<std::string> drop_damaged_events_and_leases(store::Salvage& found) {
  std::set<std::string> keys;
  for (const std::vector<std::string>* list : {&found.lost, &found.outdated})
    std::ranges::copy_if(*list, std::inserter(keys, keys.end()), is_event_or_lease);
  std::erase_if(found.state, [&](const store::Record& r) { return keys.contains(r.item->key); });
  std::vector<std::string> names;
  std::ranges::transform(keys, std::back_inserter(names), describe_key);
  return names;
}

// The new database, and what the user must know about it.
struct Replacement {
  ClusterState state;
  std::optional<store::SnapshotInfo> snapshot;  // the newest that was used
  bool is_lossless = false;
  bool is_snapshot = false;          // nothing newer was found
  std::vector<std::string> losses;   // lines for the user
  std::vector<std::string> dropped;  // the Events and Leases that a lossless one is known to lack
};

Replacement plan_replacement(const RestoreRequest& r, store::Salvage found,
                             std::optional<store::SnapshotInfo> snapshot, WallTime now) {
  Replacement out{.snapshot = std::move(snapshot)};
  const auto is_saved = [&](const store::Record& record) {
    return out.snapshot && record.item->modified <= out.snapshot->revision;
  };
  out.losses = note_later_writes(r, found);
  out.is_lossless = has_every_object(found);
  out.is_snapshot = out.snapshot && found.incomplete && std::ranges::all_of(found.state, is_saved);
  if (out.is_lossless) out.dropped = drop_damaged_events_and_leases(found);
  if (found.state.empty()) return out;
  out.state = {store::revision_after_fork(found.revision, now), std::move(found.state)};
  if (out.is_snapshot) {
    out.losses.push_back(
        fmt::format("nothing is newer than the snapshot: all changes since {} are lost",
                    format_time(out.snapshot->time)));
  }
  if (!out.is_lossless) {
    std::ranges::move(describe_losses(found), std::back_inserter(out.losses));
    std::ranges::move(protect_dependents(out.state), std::back_inserter(out.losses));
  }
  // Also if nothing seems lost: the fork hides from the agents that the files were an older copy.
  announce_restore(out.state);
  return out;
}

// Has no records if nothing is readable. Blocks.
Result<Replacement> plan_salvage(const RestoreRequest& r, Result<LoadedSnapshot> snapshot,
                                 const store::EncryptorPtr& encryptor, const std::string& stage,
                                 WallTime now) {
  if (!snapshot && snapshot.error().code != Code::not_found) return snapshot.error();
  store::SavedState saved;
  if (snapshot) saved = to_saved_state(std::move(snapshot->state));
  SKIFF_TRY(store::Salvage found, salvage_with_snapshots(r, std::move(saved), encryptor, stage));
  return plan_replacement(r, std::move(found),
                          snapshot ? std::optional(snapshot->info) : std::nullopt, now);
}

// A salvage has the snapshot's version of each key or a later one, so the snapshot alone is better
// only if the damaged files cannot be opened at all. Blocks.
Result<Replacement> plan_repair(const RestoreRequest& r, const store::EncryptorPtr& encryptor,
                                const std::string& stage, WallTime now) {
  if (Result<store::Salvage> found = read_remains(r.data_dir, encryptor.get(), {})) {
    Replacement alone = plan_replacement(r, std::move(*found), std::nullopt, now);
    if (alone.is_lossless) return alone;
  } else if (found.error().code == Code::conflict) {
    return found.error();  // it is not the only member
  } else {
    log::warn("backup", "failed to read the damaged files", {{"error", found.error()}});
    SKIFF_TRY(LoadedSnapshot snapshot, load_newest_snapshot(r, encryptor, stage));
    return plan_replacement(r,
                            {.revision = snapshot.info.revision,
                             .state = std::move(snapshot.state.records),
                             .incomplete = true},
                            snapshot.info, now);
  }
  return plan_salvage(r, load_newest_snapshot(r, encryptor, stage), encryptor, stage, now);
}

std::string describe_repair(const Replacement& plan, const std::string& data_dir) {
  if (plan.is_snapshot) {
    return fmt::format("went back to the snapshot {}, so all changes since {} are lost",
                       plan.snapshot->path, format_time(plan.snapshot->time));
  }
  std::string text = "rewrote it from its intact records";
  if (membership::is_only_member(data_dir)) text += " and the Raft log";
  if (plan.snapshot) text += " and the snapshot " + plan.snapshot->path;
  if (!plan.is_lossless)
    return fmt::format("{}, with losses ({})", text, list_first(plan.losses, "; "));
  text += ", and has all objects, without their change history";
  if (plan.dropped.empty()) return text;
  return fmt::format("{} and {} of its Events and Leases ({})", text, plan.dropped.size(),
                     list_first(plan.dropped, ", "));
}

// `report` gets the directory of the damaged files, before the new database can be served.
Task<Result<void>> replace_database(Env env, std::string data_dir, std::string stage,
                                    ClusterState state, store::EncryptorPtr encryptor,
                                    std::function<void(const std::string&)> report) {
  store::SqliteOptions sqlite;
  sqlite.path = stage + "/state.db";
  sqlite.encryptor = std::move(encryptor);
  SKIFF_CO_CHECK(co_await build_database(env, sqlite, std::move(state.records), state.revision));
  SKIFF_CO_TRY(const std::string kept_in, daemon::make_damaged_directory(data_dir));
  report(kept_in);
  co_return membership::swap_database(data_dir, sqlite.path);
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
  SKIFF_CO_TRY(const UniqueFd lock, co_await daemon::lock_data_dir(env.clock, r.data_dir));
  SKIFF_CO_CHECK(membership::finish_database_swap(r.data_dir));
  if (!cmdutil::path_exists(r.data_dir + "/state.db") &&
      daemon::NodeRecord::read(r.data_dir).datastore.empty())
    co_return bad_request(r.data_dir + " has no database to salvage");
  SKIFF_CO_TRY(const bool is_alone, membership::confirm_only_member(r.data_dir));
  if (is_member && !is_alone) co_return has_peers;
  SKIFF_CO_TRY(const auto encryption, membership::Encryption::open(env, r.encryption()));
  const store::EncryptorPtr encryptor = encryption->encryptor();
  StagingDirectory stage(r.data_dir);
  SKIFF_CO_CHECK(stage.make());
  const bool named = !r.path.empty();
  if (!named) r.path = SnapshotSettings().directory_for(r.data_dir);
  Result<LoadedSnapshot> snapshot = load_newest_snapshot(r, encryptor, stage.path());
  if (!snapshot && named) co_return snapshot.error();
  SKIFF_CO_TRY(Replacement plan,
               plan_salvage(r, std::move(snapshot), encryptor, stage.path(), env.clock->wall()));
  if (!plan.is_lossless)
    SKIFF_CO_CHECK(check_encrypted_snapshots(r, plan.snapshot ? &*plan.snapshot : nullptr));
  if (plan.state.records.empty())
    co_return invalid("nothing is readable in " + r.data_dir + "/state.db");
  // A second salvage could not repeat the list, so nothing changes until it is delivered.
  for (const std::string& line : plan.losses) print_out("{}\n", line);
  SKIFF_CO_CHECK(annotate(flush_output(), "the database is unchanged"));
  std::string summary = fmt::format(
      "salvaged {} keys, {}{}; the change history starts anew", plan.state.records.size(),
      plan.snapshot ? "with the help of " + plan.snapshot->path : "without a snapshot",
      plan.losses.empty() ? "; no object is lost" : "");
  const auto report = [&](const std::string& kept_in) {
    summary += "; the replaced files are kept in " + kept_in;
    daemon::report_repair(r.data_dir, "state.db", "skiff snapshot salvage has " + summary);
  };
  SKIFF_CO_CHECK(co_await replace_database(env, r.data_dir, stage.path(), std::move(plan.state),
                                           encryptor, report));
  print_out("{}\nstart the server to use it\n", summary);
  co_return Result<void>();
}

Task<Result<bool>> repair_database(Env env, RestoreRequest r, store::EncryptorPtr encryptor,
                                   std::string damage, AcceptedLoss accepted) {
  StagingDirectory stage(r.data_dir);
  SKIFF_CO_CHECK(stage.make());
  const auto find_plan = [&, now = env.clock->wall()] {
    return plan_repair(r, encryptor, stage.path(), now);
  };
  SKIFF_CO_TRY(Replacement plan, co_await env.blocking->run(find_plan));
  if (!plan.is_lossless) {
    if (accepted == AcceptedLoss::nothing) co_return false;
    if (!plan.snapshot)
      co_return Error{Code::not_found, "there is no usable snapshot in " + r.path};
  }
  const auto report = [&](const std::string& kept_in) {
    for (const std::string& line : plan.losses)
      log::warn("backup", "the repair of the database has lost data", {{"loss", line}});
    daemon::report_repair(r.data_dir, "state.db",
                          fmt::format("{}; skiff {}; it kept the damaged files in {}", damage,
                                      describe_repair(plan, r.data_dir), kept_in));
  };
  SKIFF_CO_CHECK(co_await replace_database(env, r.data_dir, stage.path(), std::move(plan.state),
                                           encryptor, report));
  co_return true;
}

}  // namespace skiff::backup
