// Takes and lists snapshots of a server's store, and sets a replaced database aside.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "passphrase.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/features/backup/cluster_state.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/storage/store/data_keys.hpp"
#include "skiff/storage/store/snapshot.hpp"
#include "skiff/storage/store/store.hpp"
#include "snapshot_names.hpp"
#include "snapshot_report.hpp"

namespace skiff::backup {

// What a restore on this machine has besides a snapshot.
struct LocalKeys {
  store::EncryptorPtr encryptor = {};  // the root keys; may be null
  bool user_supplied = false;  // they are from --encryption-keys or --encryption-keys-command
  Result<void> usable = {};    // see check_local_keys()
};

// `unknown`: the history does not go back that far, as after a restore.
enum class Changes : std::uint8_t { none, some, unknown };

struct SnapshotSchedulerOptions {
  std::string directory;
  std::string created;   // file outside it that lists what was created there (created_files.hpp)
  Duration every{};      // 0: only on demand
  std::size_t keep = 5;  // number of verified snapshots to retain
  // The intervals before the first few snapshots, while a new cluster is being set up.
  std::vector<Duration> first_intervals;
  // Older snapshots are retained only while all stay within both limits.
  std::uint64_t max_bytes = UINT64_MAX;
  unsigned max_disk_percent = 100;
  unsigned min_free_percent = 0;  // see store::SnapshotOptions; not for a temporary snapshot
  // What has happened after a revision. If unset, each revision is a change.
  std::function<Task<Changes>(store::Revision after)> changes;
  // Snapshots include volumes. They are then taken whether or not an object has changed, and are
  // too large for check().
  bool has_volumes = false;
  // Encrypts a snapshot and verifies the result (encrypted_snapshot.hpp). Blocks. If unset,
  // snapshots are not encrypted. Returns the volumes, if it includes them.
  std::function<Result<std::optional<SnapshotContents>>(const std::string& snapshot,
                                                        const std::string& encrypted)>
      encrypt;
  // Verifies a retained snapshot again, before it displaces an older one. Blocks. Required.
  std::function<Result<void>(const std::string& path)> recheck;
  // Returns the keys that a restore would find now, for report(). Blocks, and may outlive the
  // scheduler. Required.
  std::function<LocalKeys()> local_keys;
  std::string owner;              // SnapshotName::owner of encrypted snapshots
  store::EncryptorPtr encryptor;  // verifies snapshots; may be null
  // Store::barrier(), if set. It precedes each retained snapshot, because a restore takes the
  // newest file for the newest state.
  std::function<Task<Result<store::Revision>>()> barrier;
};

// Takes a server's snapshots, one at a time, into files named by their time (snapshot_names.hpp).
// Touches no other files of the directory.
class SnapshotScheduler {
 public:
  // Writes the newest state to `path` (store::save_snapshot).
  using Save =
      std::function<Task<Result<store::SnapshotInfo>>(std::string path, unsigned min_free_percent)>;
  using CurrentRevision = std::function<store::Revision()>;
  SnapshotScheduler(Env env, SnapshotSchedulerOptions options, Save save,
                    CurrentRevision current_revision);

  Task<Result<store::SnapshotInfo>> take(bool temporary);
  // A temporary snapshot that, like a retained one, is known to be up to date.
  Task<Result<store::SnapshotInfo>> take_current();
  Task<Result<SnapshotReport>> report();
  const std::string& failure() const noexcept { return failure_; }  // last error, or ""

  // Called on the event loop with the error of each attempt at a retained snapshot; "" on success.
  // A snapshot that has failed to include a volume is retained and not retried, but has an error.
  std::function<void(const std::string& failure)> on_result;

  // Runs the schedule until cancelled, resuming from the times of existing files. Skips snapshots
  // while nothing changes. Retries after a failure (a full disk), keeping all older snapshots.
  Task<void> run();

  // For the scrubber. Checks the retained snapshots that have no passphrase.
  Task<Result<void>> check();
  bool has_damaged() const noexcept { return !damaged_.empty(); }
  // Takes a new snapshot in place of the damaged ones, and returns what it has done.
  Task<Result<std::string>> replace_damaged();

 private:
  Task<Result<store::SnapshotInfo>> take_snapshot(std::string path, bool kept);
  Task<Result<store::SnapshotInfo>> take_exclusively(bool temporary);
  Task<Result<std::vector<std::string>>> list_directory();
  Task<Result<void>> catch_up();
  std::string path_of(const SnapshotName& name) const;
  Task<Duration> initial_delay();
  Duration next_interval() const;
  Task<Changes> changes();

  Env env_;
  SnapshotSchedulerOptions options_;
  Save save_;
  CurrentRevision current_revision_;
  bool first_ = true;  // none was taken yet
  Mutex mutex_{env_.executor};
  IsolatedCalls listings_{env_};                // the directory may be a network mount
  store::Revision last_revision_ = 0;           // of the last retained snapshot; 0: there is none
  std::size_t taken_ = 0;                       // index into `first_intervals`
  std::map<std::string, std::string> damaged_;  // errors by file name
  WallTime last_time_{};
  std::string lacking_;  // what the last retained snapshot has failed to include
  std::string failure_;  // why the last attempt failed
};

// Files in `directory` with the name of a scheduled snapshot, of any server, oldest first. Blocks.
std::vector<std::string> list_snapshots(const std::string& directory);
// Returns a `skiff snapshot ls` row for every *.snapshot and *.snapshot.age, decrypting each.
// Without the passphrase, encrypted ones are described from their names only. Blocks.
Result<std::vector<SnapshotEntry>> describe_snapshots(const std::string& directory,
                                                      const Passphrase& passphrase,
                                                      const LocalKeys& keys);

// Renames a database with its companion files, or a directory, to NAME.replaced-TIME and returns
// that name. Blocks.
Result<std::string> move_to_backup(const std::string& database, WallTime now);

}  // namespace skiff::backup
