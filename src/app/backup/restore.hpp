// `skiff snapshot restore`: disaster recovery of a data directory from a snapshot.
#pragma once

#include <string>

#include "skiff/base/env.hpp"
#include "skiff/s3/bucket.hpp"

namespace skiff::app {

struct RestoreRequest {
  std::string from;  // a file; a directory or s3://BUCKET/FOLDER: the newest in it
  std::string data_dir;
  bool force = false;           // also what is of another cluster than the data directory
  std::string passphrase_file;  // "": a terminal is asked
  std::string encryption_keys;  // flags of the server, where it has them
  std::string encryption_keys_command;
  s3::Settings s3;
};

// All is made ready in DATA_DIR/restoring and then renamed into its place, so that a snapshot that
// cannot be used changes nothing. What was there is kept as NAME.replaced-TIME. Prints what it did.
Task<Result<void>> restore_snapshot(Env env, RestoreRequest request);

// Whether a place in a bucket names one file; else it is a folder of them.
bool names_file(const s3::Place& place);

}  // namespace skiff::app
