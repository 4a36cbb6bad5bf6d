// Names of scheduled snapshots, on disk and in S3. The timestamp comes first, so that names sort
// chronologically.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "skiff/storage/store/log.hpp"

namespace skiff::backup {

inline constexpr std::string_view kSnapshotSuffix = ".snapshot";
inline constexpr std::string_view kEncryptedSuffix = ".snapshot.age";

struct SnapshotName {
  WallTime time{};
  store::Revision revision = 0;
  // For encrypted snapshots: "NODE-CLUSTER", because servers and clusters may share a bucket.
  std::string owner;

  // skiff-20261124T101500Z-r1234.snapshot, skiff-20261124T101500Z-r1234-pi-3f2a9c1d.snapshot.age
  std::string to_string() const;
  static std::optional<SnapshotName> parse(std::string_view file);
};

// `cluster_id` is Identity::permanent_id.
std::string snapshot_owner(const std::string& node, const std::string& cluster_id);

}  // namespace skiff::backup
