// The cluster version selects the formats that servers write to disk and send to each other. It is
// stored with the cluster's state, and rises only once all members support the new value. See
// docs/decisions/0085-cluster-version.md.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff {

using ClusterVersion = std::int64_t;

// The version of skiff 0.1, and of a store that records none.
inline constexpr ClusterVersion kFirstClusterVersion = 1;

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

}  // namespace skiff
