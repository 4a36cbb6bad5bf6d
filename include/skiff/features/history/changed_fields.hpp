// The differences that `skiff history` shows, for other features.
#pragma once

#include "skiff/api/value.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::history {

// Returns a response of /skiff/v1/history in which each change has `fields`: a list of `path`,
// `before` and `after`, without the values of Secrets. The objects keep only what identifies them.
Result<api::Value> with_changed_fields(const api::Value& response);

}  // namespace skiff::history
