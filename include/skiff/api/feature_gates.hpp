// The feature gates of the current release, as emulate() in emulation.hpp has set them. The
// functions may be called on any thread.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {

// The gate must be in the table. It is disabled in releases before it was added, and keeps its last
// value in releases after it was removed.
bool feature_enabled(std::string_view name);

// Whether a field belongs to a feature that is disabled or was removed.
bool is_disabled(const Field& field);
// Removes what belongs to such features from `doc`, a decoded document of `type`, unless `old`
// (null on create) already uses the feature. Returns a warning for each removed field whose feature
// upstream enables and skiff lacks.
std::vector<std::string> drop_disabled_fields(const Type& type, Value& doc, const Value* old);

}  // namespace skiff::api
