// Encrypted backups: a cluster's state and keys in one passphrase-protected file. It is a tar
// archive encrypted with age (pki/age.hpp), so that `age -d FILE | tar x` extracts it without
// skiff:
//
//   about.json       {"format": 1, "cluster", "revision", "time", "keys", "settings"}
//   pki/NAME         the files of DATA_DIR/pki
//   state.snapshot   see skiff/store/snapshot.hpp
#pragma once

#include <string>

#include "skiff/api/value.hpp"
#include "skiff/base/random.hpp"
#include "skiff/store/snapshot.hpp"

namespace skiff::app {

struct ClusterKeys {
  std::string directory;  // DATA_DIR/pki
  // What encrypts the snapshot's values, as the text of pki/encryption.keys; "": they are kept
  // elsewhere on purpose, and stay out.
  std::string encryption;
  api::Value settings;  // the cluster's ranges: flags it must be started with again; may be null
};

// Whether a file looks like one; false when it cannot be read. Blocks, as all here.
bool is_sealed(const std::string& path);

// Seals the snapshot file `snapshot` with `keys` into `path` and reads that back; nothing is there
// before it proved whole.
Result<void> seal_snapshot(Random& random, const std::string& passphrase, const ClusterKeys& keys,
                           const std::string& snapshot, const std::string& path);

struct SealedSnapshot {
  store::SnapshotInfo info;  // `bytes` is the size of the encrypted file
  api::Value settings;
};
// Reads `path` to its end. unauthorized: another passphrase; invalid: cut, altered or something
// else.
Result<SealedSnapshot> check_sealed(const std::string& path, const std::string& passphrase);
// The same, and everything in it goes into `directory` under the names above. On failure that may
// hold some of it.
Result<SealedSnapshot> unseal_snapshot(const std::string& path, const std::string& passphrase,
                                       const std::string& directory);

}  // namespace skiff::app
