// The cluster version selects the formats that servers write to disk and send to each other. It is
// stored with the cluster's state, and rises only once all members support the new value. See
// docs/decisions/0085-cluster-version.md.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::store {

class Store;

using ClusterVersion = std::int64_t;

// The version of skiff 0.1, and of a store without kClusterVersionKey.
inline constexpr ClusterVersion kFirstClusterVersion = 1;
// The value is a decimal number. Neither the key nor that encoding may ever change.
inline constexpr std::string_view kClusterVersionKey = "/skiff/cluster-version";

// The cluster versions that a build can take part in, both included.
struct ClusterVersions {
  ClusterVersion oldest = kFirstClusterVersion;
  ClusterVersion newest = kFirstClusterVersion;

  // Those of this build.
  static ClusterVersions supported();
  // Reads "OLDEST-NEWEST", or "" for the first version alone. Fails with bad_request.
  static Result<ClusterVersions> parse(std::string_view text);
  std::string to_string() const;

  bool contains(ClusterVersion version) const { return oldest <= version && version <= newest; }
  // Fails with method_not_allowed and a remedy unless `version` is contained.
  Result<void> check(ClusterVersion version) const;
  bool operator==(const ClusterVersions&) const = default;
};

// Reads the local copy, which may be behind. Fails with internal if the value is corrupt.
Result<ClusterVersion> read_cluster_version(const Store& store);

}  // namespace skiff::store
