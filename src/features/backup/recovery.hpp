// Replaces the damaged database of a single server or of the only Raft member, with the keys that
// its data directory has. A member then begins a new Raft log. The damaged files are kept in
// DATA_DIR/damaged.
#pragma once

#include "restore.hpp"

namespace skiff::backup {

// `skiff snapshot salvage`. `request.path` is the snapshot, or the directory of those, that fills
// in for lost records; "": DATA_DIR/snapshots, if there is one. Prints what is lost.
Task<Result<void>> salvage_data_directory(Env env, RestoreRequest request);

// What the operator has agreed to lose, apart from Events, Leases and the change history.
enum class AcceptedLoss : std::uint8_t { nothing, changes_since_snapshot };

// Salvages the database with the help of the snapshots in `request.path`, if that loses no more
// than is accepted, and reports that as a repair of `damage`. Returns whether it did. The caller
// has locked the data directory.
Task<Result<bool>> repair_database(Env env, RestoreRequest request, store::EncryptorPtr encryptor,
                                   std::string damage, AcceptedLoss accepted);

}  // namespace skiff::backup
