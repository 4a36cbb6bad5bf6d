// Manifests as `kubectl create -f` reads them, also for other features.
#pragma once

#include <string_view>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::kubectl {

// The documents of YAML or JSON text, with the items of lists in place of the lists.
Result<std::vector<api::Value>> parse_manifests(std::string_view text);

}  // namespace skiff::kubectl
