#include "skiff/storage/raft/salvage.hpp"

#include <map>
#include <set>

#include "common/records.hpp"
#include "skiff/storage/store/format.hpp"
#include "skiff/storage/store/history_fork.hpp"
#include "storage/log_reader.hpp"

namespace skiff::raft {
namespace {

struct LoggedWrites {
  std::map<std::string, store::Record> newest;  // by key
  std::optional<store::Revision> after;  // the revision at which they begin, if that is known
  store::Revision last = 0;
  bool complete = true;       // no later write is missing
  bool is_contiguous = true;  // all entries were decoded, and their revisions ascend
};

Result<StoredLog> read_remaining_entries(const EntriesOptions& options) {
  Result<StoredLog> stored = read_stored_log(options);
  if (stored || stored.error().code != Code::not_found) return stored;
  StoredLog none;
  if (options.existed) none.loaded.state.doubt = Doubt::total();
  return none;
}

// The only member has committed all of its entries, or will do so at its next start.
Result<void> add_writes(const auto& entries, const store::Encryptor* encryptor, LoggedWrites& out) {
  store::Revision previous = 0;
  for (const Entry& entry : entries) {
    if (entry.kind != Entry::Kind::records) continue;
    Result<std::vector<store::Record>> records = decode_records(*entry.data, encryptor);
    if (!records) {
      const Error& error = records.error();
      if (error.code == Code::method_not_allowed || error.reason == store::kUnreadableKeys)
        return error;
      out.complete = out.is_contiguous = false;
      continue;
    }
    for (const store::Record& record : *records) {
      const store::Revision revision = record.item->modified;
      if (revision <= std::exchange(previous, revision)) out.is_contiguous = false;
      if (!out.after || revision <= *out.after) out.after = revision - 1;
      out.last = std::max(out.last, revision);
      out.newest.insert_or_assign(record.item->key, record);
    }
  }
  return {};
}

// Returns the runs of intact entries, in order. Only the last can be complete.
Result<std::vector<LoggedWrites>> decode_writes(const StoredLog& log,
                                                const store::Encryptor* encryptor) {
  const Entries::Loaded& loaded = log.loaded;
  std::vector<LoggedWrites> runs(1);
  LoggedWrites& first = runs.front();
  if (loaded.snapshot.revision != 0) first.after = loaded.snapshot.revision;
  first.last = loaded.snapshot.revision;
  first.complete = !loaded.state.doubt || loaded.state.doubt->stored <= last_position(loaded);
  SKIFF_CHECK(add_writes(loaded.entries, encryptor, first));
  if (first.complete) return runs;
  LoggedWrites end;
  if (!add_writes(log.last_entries, encryptor, end) || !end.is_contiguous || !end.after)
    return runs;
  if (!first.is_contiguous || *end.after > first.last) {
    runs.push_back(std::move(end));
    return runs;
  }
  first.complete = true;
  SKIFF_CHECK(add_writes(log.last_entries, encryptor, first));
  return runs;
}

// Then the database is not needed. A snapshot from before a fork may be of the abandoned branch.
bool continues_snapshot(const LoggedWrites& writes, const store::SavedState& snapshot) {
  const auto is_later_fork = [&](const auto& write) {
    return write.first.starts_with(store::kForkRecords) &&
           write.second.item->modified > snapshot.revision;
  };
  return writes.complete && writes.after && *writes.after <= snapshot.revision &&
         std::ranges::none_of(writes.newest, is_later_fork);
}

void apply_writes(const LoggedWrites& writes, store::Salvage& found) {
  std::map<std::string, store::Record> state;
  for (const store::Record& record : found.state) state.emplace(record.item->key, record);
  std::set<std::string> lost(found.lost.begin(), found.lost.end());
  std::set<std::string> outdated(found.outdated.begin(), found.outdated.end());
  const store::Revision stored = found.revision;
  for (const auto& [key, record] : writes.newest) {
    const store::Revision revision = record.item->modified;
    found.revision = std::max(found.revision, revision);
    // If the end of the log is lost, the database may have a later write or deletion.
    const bool is_last = writes.complete || revision > stored;
    const auto present = state.find(key);
    const bool is_better =
        present != state.end() ? present->second.item->modified < revision : lost.contains(key);
    if (!is_last && !is_better) continue;
    lost.erase(key);
    outdated.erase(key);
    if (!is_last) (record.erase ? lost : outdated).insert(key);
    state.erase(key);
    if (!record.erase) state.emplace(key, record);
  }
  found.state.clear();
  for (auto& [key, record] : state) found.state.push_back(std::move(record));
  found.lost.assign(lost.begin(), lost.end());
  found.outdated.assign(outdated.begin(), outdated.end());
}

}  // namespace

Result<store::Salvage> salvage_member(const EntriesOptions& entries, const std::string& database,
                                      const store::Encryptor* encryptor,
                                      const store::SavedState& snapshot) {
  SKIFF_TRY(const StoredLog log, read_remaining_entries(entries));
  const Entries::Loaded& loaded = log.loaded;
  const bool lacks_end = loaded.state.doubt && !loaded.state.doubt->servers.empty();
  const auto servers =
      decode_servers(lacks_end ? loaded.state.doubt->servers : newest_servers(loaded));
  if (servers && servers->size() > 1)
    return Error{Code::conflict, "the Raft log in " + entries.directory + " names other servers"};
  preload_data_keys(loaded.entries, encryptor);
  // The entries tell how far the database must reach, but it may have the only copy of their keys.
  SKIFF_CHECK(store::salvage_database(database, encryptor, snapshot));
  SKIFF_TRY(std::vector<LoggedWrites> runs, decode_writes(log, encryptor));
  LoggedWrites& writes = runs.back();
  if (writes.after && writes.last < snapshot.revision) writes.complete = false;  // an older copy
  const auto needed = writes.complete ? writes.after : std::nullopt;
  SKIFF_TRY(store::Salvage found, store::salvage_database(database, encryptor, snapshot, needed));
  if (!found.is_lossless() && continues_snapshot(writes, snapshot))
    found = {.revision = std::max(found.revision, snapshot.revision), .state = snapshot.records};
  // The database gets all entries before it is closed.
  const bool has_all_writes =
      writes.complete || (found.is_lossless() && found.closed && !log.was_left_open);
  for (const LoggedWrites& run : runs) apply_writes(run, found);
  found.incomplete |= !has_all_writes;
  return found;
}

}  // namespace skiff::raft
