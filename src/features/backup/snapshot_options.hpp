// The snapshot flags of `skiff server` and `skiff snapshot`.
#pragma once

#include <cstdint>
#include <string>

#include "s3/settings.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::backup {

struct SnapshotTargets {
  std::string passphrase_file;    // "": snapshots are unencrypted and contain no keys
  std::string s3_url;             // "s3://BUCKET/FOLDER"; "": none
  std::int64_t s3_retention = 0;  // 0: same retention as the local directory
  s3::Settings s3;
};

// The snapshot flags of `skiff server`.
struct SnapshotSettings {
  std::string schedule = "0";
  Duration interval{};  // `schedule` as a duration; 0: none
  std::int64_t retention = 5;
  std::string directory;  // "": DATA_DIR/snapshots
  SnapshotTargets targets;

  std::string directory_for(const std::string& data_dir) const {
    return directory.empty() ? data_dir + "/snapshots" : directory;
  }
};

void add_s3_flags(cmdutil::Flags& flags, s3::Settings& settings);
void add_snapshot_flags(cmdutil::Flags& flags, SnapshotSettings& settings);
// Validates the flags, and sets `settings.interval`.
Result<void> check_snapshot_flags(SnapshotSettings& settings);

// Returns the first line of `file`. With `for_encryption`, weak passphrases are rejected.
Result<std::string> read_passphrase(const std::string& file, bool for_encryption);

}  // namespace skiff::backup
