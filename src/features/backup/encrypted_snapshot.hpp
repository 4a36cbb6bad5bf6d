// Encrypted backups: a cluster's state and keys in one passphrase-protected file. It is a tar
// archive encrypted with age (pki/age.hpp), so that `age -d FILE | tar x` extracts it without
// skiff:
//
//   about.json       {"format": 1, "cluster", "revision", "time", "keys", "settings"}
//   pki/NAME         the files of DATA_DIR/pki
//   state.snapshot   see skiff/storage/store/snapshot.hpp
//
// Format 2 continues with the volumes and images:
//
//   data/NUMBER      the parts of an archive (data_archive.hpp), whose size is not known in advance
//   contents.json    see snapshot_contents.hpp
#pragma once

#include <string>

#include "data_archive.hpp"
#include "passphrase.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/random.hpp"
#include "skiff/program/membership/cluster_pki.hpp"
#include "skiff/storage/store/data_keys.hpp"
#include "skiff/storage/store/snapshot.hpp"

namespace skiff::backup {

struct ClusterKeys {
  membership::PkiFiles cluster;  // ClusterPki::contents
  std::string directory;         // DATA_DIR/pki, for the other files
  // The root keys, as in pki/encryption.keys; "" if they are deliberately kept
  // elsewhere.
  std::string encryption;
  api::Value settings;  // cluster CIDR flags needed after a restore; may be null
};

struct EncryptedSnapshot {
  store::SnapshotInfo info;  // `bytes` is the size of the encrypted file
  api::Value settings;
  std::optional<SnapshotContents> contents;  // empty if it has only objects and keys
};

// Returns true if the file is readable and looks like an encrypted snapshot. All functions here
// block.
bool is_encrypted(const std::string& path);

// Verifies a snapshot without a passphrase, decrypts every value, and checks that this release
// supports its cluster version. `encryptor` may be null.
Result<store::SnapshotInfo> verify_snapshot(const std::string& path, store::EncryptorPtr encryptor);
// The same for an encrypted snapshot, in memory, and with the archive of its volumes. If it
// includes no root keys, it needs `encryptor`, which has those that the user keeps elsewhere.
Result<EncryptedSnapshot> verify_encrypted(const std::string& path, const Passphrase& passphrase,
                                           store::EncryptorPtr encryptor);

// For a snapshot without keys: fails if a server would not start with those in `data_dir`. If there
// are none, it creates them.
Result<void> check_local_keys(const std::string& data_dir);
// The error for an encrypted snapshot without root keys, if the user supplies none.
Error missing_root_keys();

// What an encrypted snapshot has besides the state and the keys.
struct IncludedData {
  NodeData node;
  store::EncryptorPtr encryptor;  // reads the state, if the keys do not include the root keys
  // Whether it replaces a file, which may have the last copy of a volume. It must then be complete.
  bool replaces = false;
};

// Encrypts `snapshot` together with `keys`, and with `data` unless that is null.
Result<EncryptedSnapshot> write_encrypted(Random& random, const std::string& passphrase,
                                          const ClusterKeys& keys, const std::string& snapshot,
                                          const IncludedData* data, const ByteSink& sink);
// The same into `path`, which appears only after it was read back and verified.
Result<EncryptedSnapshot> encrypt_snapshot(Random& random, const std::string& passphrase,
                                           const ClusterKeys& keys, const std::string& snapshot,
                                           const std::string& path,
                                           const IncludedData* data = nullptr);

// Verifies the whole file. Fails with unauthorized for a wrong passphrase, and with invalid if it
// is truncated, modified or not a snapshot, or if a server would not start with its keys.
Result<EncryptedSnapshot> check_encrypted(const std::string& path, const Passphrase& passphrase,
                                          const Proceed& proceed = nullptr);

// Gets the archive of the volumes and images, once the state and the keys are extracted.
using ReadData = std::function<Result<void>(const store::SnapshotInfo& info, ByteSource archive)>;
// Verifies the file, and extracts the state and the keys into `directory`, which may hold partial
// output after a failure. `read_data` may be empty.
Result<EncryptedSnapshot> decrypt_snapshot(const std::string& path, const Passphrase& passphrase,
                                           const std::string& directory,
                                           const ReadData& read_data = nullptr);
// The same from a stream. `name` is for errors.
Result<EncryptedSnapshot> decrypt_stream(const ByteSource& source, const std::string& name,
                                         const Passphrase& passphrase, const std::string& directory,
                                         const ReadData& read_data);

}  // namespace skiff::backup
