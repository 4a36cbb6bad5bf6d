// Redacts objects for `skiff support`, keeping their state and removing sensitive data. Pure
// functions.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::diagnostics {

// Removes environment variable values, container arguments, annotations (which may hold whole
// documents) and managedFields from an object or each item of a list.
void redact(api::Value& document);

}  // namespace skiff::diagnostics
