// Snapshot encryption and S3 upload flags of `skiff server` and `skiff snapshot`.
#pragma once

#include <cstdint>
#include <string>

#include "skiff/kubectl/flags.hpp"
#include "skiff/s3/settings.hpp"

namespace skiff::app {

struct SnapshotTargets {
  std::string passphrase_file;    // "": snapshots are unencrypted and contain no keys
  std::string bucket;             // "s3://BUCKET/FOLDER"; "": none
  std::int64_t s3_retention = 0;  // 0: same retention as the local directory
  s3::Settings s3;
};

void add_s3_flags(kubectl::Flags& flags, s3::Settings& settings);
// Adds the snapshot flags of `skiff server`.
void add_snapshot_flags(kubectl::Flags& flags, SnapshotTargets& places);
// Checks that the options are consistent. `scheduled` is true if scheduled snapshots are enabled.
Result<void> check_snapshot_places(const SnapshotTargets& places, bool scheduled);

// Returns the first line of `file`. With `to_seal`, weak passphrases are rejected.
Result<std::string> read_passphrase(const std::string& file, bool for_encryption);

}  // namespace skiff::app
