// Builds kustomizations from local files, with the same result as `kubectl kustomize`
// (docs/decisions/0047-kustomize.md).
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::kubectl::kustomize {

// Returns the objects of the kustomization in `directory`. With `root_only`, each kustomization may
// read files only in or below its own directory. Unsupported fields and remote resources are
// errors. Blocks. All errors are bad_request.
Result<std::vector<api::Value>> build(const std::string& directory, bool root_only = true);

}  // namespace skiff::kubectl::kustomize
