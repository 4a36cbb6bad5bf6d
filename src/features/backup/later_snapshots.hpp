// Finds the snapshots that are newer than a server's state, and so show that it has gone back in
// time.
#pragma once

#include "restore.hpp"
#include "skiff/program/membership/lost_state.hpp"

namespace skiff::backup {

struct ListedSnapshot {
  std::string path;
  store::Revision revision = 0;  // according to its name
};

// The scheduled snapshots in `directory` above revision `after`, the newest first. Blocks.
std::vector<ListedSnapshot> snapshots_after(const std::string& directory, store::Revision after);

// False only if the snapshot is known to be that of another cluster than `data_dir`'s. Blocks.
bool may_be_own(const ListedSnapshot& snapshot, const std::string& data_dir);

// Returns the file with the records of the snapshot at `path`, which is in `stage` if it had to be
// decrypted. Blocks.
Result<std::string> unpack_snapshot(const std::string& path, const std::string& passphrase_file,
                                    const std::string& stage);

// See membership::StateCopies. `request.path` is the directory of the snapshots.
Task<std::optional<membership::LostState>> find_later_snapshot(Env env, RestoreRequest request,
                                                               const store::Store* store,
                                                               store::Revision revision);

}  // namespace skiff::backup
