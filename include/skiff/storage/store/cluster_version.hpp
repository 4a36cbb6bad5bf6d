// Where the store keeps the cluster version.
#pragma once

#include "skiff/lib/base/cluster_version.hpp"

namespace skiff::store {

class Store;

// The value is a decimal number. Neither the key nor that encoding may ever change.
inline constexpr std::string_view kClusterVersionKey = "/skiff/cluster-version";

// Reads the local copy, which may be behind. Fails with internal if the value is corrupt.
Result<ClusterVersion> read_cluster_version(const Store& store);

}  // namespace skiff::store
