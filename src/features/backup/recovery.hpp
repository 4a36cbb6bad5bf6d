// Replaces the damaged database of a single server or of the only Raft member, with the keys that
// its data directory has. A member then begins a new Raft log. The damaged files are kept in
// DATA_DIR/damaged. All functions block the event loop.
#pragma once

#include "restore.hpp"

namespace skiff::backup {

// `skiff snapshot salvage`. `request.path` is the snapshot, or the directory of those, that fills
// in for lost records; "": DATA_DIR/snapshots, if there is one. Prints what is lost.
Task<Result<void>> salvage_data_directory(Env env, RestoreRequest request);

// Salvages the only Raft member, and reports that as a repair of `damage`, if that loses nothing
// but Events, Leases and history, and no snapshot in `request.path` is newer. Returns whether it
// did. The caller has locked the data directory.
Task<Result<bool>> repair_only_member(Env env, RestoreRequest request,
                                      store::EncryptorPtr encryptor, std::string damage);

// Goes back to the newest intact snapshot in `request.path`, and reports that as a repair of
// `damage`. The caller has locked the data directory.
Task<Result<void>> restore_newest_snapshot(Env env, RestoreRequest request,
                                           store::EncryptorPtr encryptor, std::string damage);

}  // namespace skiff::backup
