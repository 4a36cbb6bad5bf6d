// `skiff snapshot restore`: disaster recovery of a data directory from a snapshot.
#pragma once

#include <string>

#include "s3/bucket.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/program/membership/encryption.hpp"

namespace skiff::backup {

struct RestoreRequest {
  std::string path;  // a file; a directory or s3://BUCKET/FOLDER: the newest in it
  std::string data_dir;
  bool force = false;           // allow a snapshot of a different cluster
  std::string passphrase_file;  // "": prompt on the terminal
  std::string encryption_keys;  // this and the next: as in the server's flags
  std::string encryption_keys_command;
  s3::Settings s3;
  bool keep_volumes = false;  // restore only the objects and keys
  std::string storage_dir;    // for the volumes; "": DATA_DIR/storage

  membership::EncryptionOptions encryption() const {
    return {data_dir, encryption_keys, encryption_keys_command};
  }
};

// Stages the restore in DATA_DIR/restoring and renames it into place, so an unusable snapshot
// changes nothing. Existing data is kept as NAME.replaced-TIME. Prints a summary.
Task<Result<void>> restore_snapshot(Env env, RestoreRequest request);

// Moves a staged database into `data_dir`, which has none. Blocks.
Result<void> install_database(const std::string& staged, const std::string& data_dir);

// Returns NAME.replaced-TIME for a file or directory, which is not in use yet. Blocks.
std::string backup_name(const std::string& path, WallTime now);

// Returns true if an S3 location names a file rather than a folder.
bool names_file(const s3::ObjectUrl& location);

}  // namespace skiff::backup
