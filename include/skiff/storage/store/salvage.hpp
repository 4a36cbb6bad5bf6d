// Reads what a damaged SQLite database and its write-ahead log still have, also if SQLite cannot
// open them. See "Salvage" in docs/internals/store.md.
#pragma once

#include <optional>

#include "skiff/storage/store/data_keys.hpp"

namespace skiff::store {

struct Salvage {
  Revision revision = 0;      // the newest that is known to have been written
  std::vector<Record> state;  // decrypted, in key order
  // Keys of `state` whose newest version may be lost. They have an earlier one, and some may have
  // been deleted since.
  std::vector<std::string> outdated;
  // Keys of which no version is left. A damaged record may spell its key wrongly.
  std::vector<std::string> lost;
  // Records whose keys are unknown may be lost too, so any key may be missing or outdated.
  bool incomplete = false;
  // A digest in the database proves that `state` has the current version of each key that is not
  // volatile, and no other such key. Volatile keys that are not listed may be missing too.
  bool verified = false;
  bool closed = false;  // the last process that wrote to the database has closed it

  // But for volatile keys, if it is `verified`.
  bool is_lossless() const {
    return !incomplete && (verified || (outdated.empty() && lost.empty()));
  }
};

// Another state of the same store, or none.
struct SavedState {
  Revision revision = 0;
  std::vector<Record> records;  // decrypted, and with `is_volatile`
};

// Every value in the result has passed its checksum. `snapshot` fills in for lost records. If it is
// newer than the database, it also decides which keys exist. Either file may be missing. Fails only
// if a file cannot be opened, or `encryptor` lacks the root key.
//
// A caller that has all writes after some revision, and applies them to the result, passes that as
// `needed`. The database must reach it, and damage to later rows does not count.
//
// Blocks, and writes nothing. No process may have the database open.
Result<Salvage> salvage_database(const std::string& path, const Encryptor* encryptor,
                                 const SavedState& snapshot, std::optional<Revision> needed = {});

}  // namespace skiff::store
