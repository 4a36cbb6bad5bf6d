// Snapshot encryption and S3 upload flags of `skiff server` and `skiff snapshot`.
#pragma once

#include <cstdint>
#include <string>

#include "skiff/kubectl/flags.hpp"
#include "skiff/s3/settings.hpp"

namespace skiff::app {

struct SnapshotPlaces {
  std::string passphrase_file;    // "": snapshots are unencrypted and contain no keys
  std::string bucket;             // "s3://BUCKET/FOLDER"; "": none
  std::int64_t bucket_keeps = 0;  // 0: as many as the directory
  s3::Settings s3;
};

void add_s3_flags(kubectl::Flags& flags, s3::Settings& settings);
// Of `skiff server`.
void add_snapshot_flags(kubectl::Flags& flags, SnapshotPlaces& places);
// Whether they fit together; `scheduled`: whether snapshots are taken by themselves.
Result<void> check_snapshot_places(const SnapshotPlaces& places, bool scheduled);

// The first line of `file`. To seal with, it must not be one that is guessed at once.
Result<std::string> read_passphrase(const std::string& file, bool to_seal);

}  // namespace skiff::app
