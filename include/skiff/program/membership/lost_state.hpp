// A state that has gone back in time without `skiff snapshot restore` is announced as a restore
// too, so that nothing takes what it lacks for deleted. See docs/internals/store.md.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "skiff/program/daemon/node_options.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::membership {

// Its value is that of wellknown::kStateRestored.
inline constexpr const char* kLastRestoreKey = "/skiff/last-restore";

// What is known about a later state than the store's.
struct LostState {
  std::string evidence;          // for the user; "": the user has asked for it, and gets no report
  store::Revision revision = 0;  // the newest that it is known to have had
  std::vector<std::string> objects;  // that are known to differ, as from describe_key()
};

// A Feature that keeps copies of the state also derives from this.
class StateCopies {
 public:
  virtual ~StateCopies() = default;
  // Looks for a copy with durable writes after `revision`, the newest that `store` had on disk.
  // `node` and `store` outlive the task.
  virtual Task<std::optional<LostState>> find_later_copy(Env env, const daemon::NodeOptions* node,
                                                         const store::Store* store,
                                                         store::Revision revision) = 0;
};

// DATA_DIR/state.db-restored: the next chance is to be used for announce_restore(). The file may
// have any content, so that the user can create it. Its functions block.
struct PendingRestore {
  std::string evidence;
  store::Revision revision = 0;
  std::map<std::string, store::Revision> versions;  // of the keys of the later state

  static PendingRestore of(const store::Store& later, std::string evidence);
  LostState compare_with(const store::Store& store) const;

  static bool exists(const std::string& data_dir);
  static PendingRestore read(const std::string& data_dir);  // empty if it cannot
  Result<void> write(const std::string& data_dir) const;
  static Result<void> remove(const std::string& data_dir);
};

// Tells the nodes that pods may be missing, and forks the history above `known`, so that all
// clients list again. May be repeated after a failure.
Task<Result<void>> announce_restore(Env env, store::Store* store, store::Revision known);

// Moves DATA_DIR/raft, if it exists, into a directory of daemon::make_damaged_directory(). Blocks.
Result<void> archive_raft_log(const std::string& data_dir, const std::string& kept_in);

// Whether losing the key's record is of no concern to the user.
bool is_expendable_key(std::string_view key);
// "/apps/deployments/default/web" becomes "deployments.apps default/web". The result is printable.
std::string describe_key(std::string_view key);
// The text of the report.
std::string describe_lost_state(const LostState& lost);

}  // namespace skiff::membership
