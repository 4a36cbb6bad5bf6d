// Finds the parts that pods have in common, such as their tolerations, so that each is indexed and
// kept once. See docs/decisions/0050-allocator-and-request-cost.md.
#pragma once

#include <string_view>

#include "json_index.hpp"

namespace skiff::api {

// `json` is an array or an object in the pod with this `uid`. Returns its index if another pod has
// recently had the same text, and that is well-formed; otherwise null. Thread-safe.
JsonIndex::Reference find_common_part(std::string_view json, const NullFields* nulls,
                                      std::string_view uid);

}  // namespace skiff::api
