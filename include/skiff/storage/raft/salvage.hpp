// Reads what the damaged files of a cluster's only member still have.
#pragma once

#include "skiff/storage/raft/raft.hpp"
#include "skiff/storage/store/salvage.hpp"

namespace skiff::raft {

// Like store::salvage_database() for the inner log at `database`, with the writes of the intact
// entries on top. The result is incomplete if entries are lost or end before `snapshot`, unless the
// database has their writes. Fails with conflict if the entries name several members.
//
// Blocks, and writes nothing. No process may write to the files.
Result<store::Salvage> salvage_member(const EntriesOptions& entries, const std::string& database,
                                      const store::Encryptor* encryptor,
                                      const store::SavedState& snapshot);

}  // namespace skiff::raft
