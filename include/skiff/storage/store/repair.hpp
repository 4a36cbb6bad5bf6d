// The SQLite log of a single server, which no other server can repair. It replaces a damaged
// database with a new one that has the current versions, and the history if that is intact. See
// "Repair" in docs/internals/store.md.
#pragma once

#include <optional>

#include "skiff/storage/store/log.hpp"

namespace skiff::store {

class Store;

struct RepairOptions {
  // The keys whose records may be lost, if they were written as volatile.
  std::vector<Range> expendable;
  // Returns a directory for the damaged files, on the database's file system. Those of an earlier
  // repair in it are replaced. Called on another thread.
  std::function<Result<std::string>()> make_directory;
  // The revisions are a Raft cluster's, so a repair must not take one.
  bool replicated = false;
};

struct Repair {
  std::string damage;                // the error that showed it
  std::vector<std::string> dropped;  // as the damaged records spell their keys
  std::string kept_in;               // the directory with the damaged files
  bool history_kept = false;
  Revision revision = 0;  // of the new database
};

// `current`: what a start reads. `all`: the history too, slowly.
enum class CheckScope : std::uint8_t { current, all };

// replay() repairs the database if nothing is lost but expendable records, history and, with
// relaxed durability, the last writes. If it cannot write the new one, appends fail until repair()
// has succeeded.
//
// Call the methods below after replay() and before close(), one at a time.
class RepairableLog : public Log {
 public:
  virtual std::optional<Repair> repair_at_start() const = 0;
  // The newest revision that was on disk at the start. After a crash, replay() returns a higher
  // one, which allows for lost volatile records.
  virtual Revision revision_at_start() const = 0;
  // Whether damage was found that is not repaired yet.
  virtual bool is_damaged() const = 0;
  // Reads the files from the disk while appends continue, and writes nothing. Finding damage sets
  // is_damaged(); an error means that the check could not be made. May be cancelled.
  virtual Task<Result<void>> check(CheckScope scope) = 0;
  // Writes the state of `store`, which owns this log, to a new database. Appends wait meanwhile.
  // Neither a failure nor a power cut loses an acknowledged write that the old files still had.
  virtual Task<Result<Repair>> repair(Store* store) = 0;
};

// Like open_sqlite_log(). The result is a RepairableLog.
Result<std::unique_ptr<Log>> open_repairable_log(Env env, SqliteOptions options,
                                                 RepairOptions repair);

}  // namespace skiff::store
