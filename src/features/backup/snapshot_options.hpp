// The snapshot flags of `skiff server` and `skiff snapshot`.
#pragma once

#include <cstdint>
#include <string>

#include "passphrase.hpp"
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

// As in k3s. It applies to each server with a database, except those of local clusters.
inline constexpr Duration kDefaultSnapshotInterval = std::chrono::hours(12);

// The snapshot flags of `skiff server`.
struct SnapshotSettings {
  std::optional<Duration> interval;  // between automatic snapshots; 0: none
  bool auto_restore = false;
  bool volumes = false;
  std::int64_t retention = 5;
  std::string directory;  // "": DATA_DIR/snapshots
  SnapshotTargets targets;

  std::string directory_for(const std::string& data_dir) const {
    return directory.empty() ? data_dir + "/snapshots" : directory;
  }
};

void add_s3_flags(cmdutil::Flags& flags, s3::Settings& settings);
void add_snapshot_flags(cmdutil::Flags& flags, SnapshotSettings& settings);
// Checks combinations of the flags.
Result<void> check_snapshot_flags(const SnapshotSettings& settings);
// Checks the passphrase and the S3 settings. Blocks.
Result<void> check_snapshot_files(const SnapshotTargets& targets);

}  // namespace skiff::backup
