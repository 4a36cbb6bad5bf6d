// Removes images from the directory of a local cluster's registry (registry.hpp).
#pragma once

#include <set>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::localcluster {

struct RegistryPrune {
  std::set<std::string> kept_digests;  // of manifests, as "sha256:HEX"
  bool keep_tagged = true;
};

// Removes all other manifests, with their tags and the blobs that only they use. Blobs that no
// manifest names stay, because a push may be in progress. Returns the number of removed manifests.
// Blocks, and must not run while a manifest is being stored.
Result<std::int64_t> prune_registry(const std::string& directory, const RegistryPrune& prune);

}  // namespace skiff::localcluster
