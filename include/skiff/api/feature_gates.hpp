// The feature gates of the Kubernetes release in version.hpp. They cannot be switched: each has the
// value that upstream's components have by default. The functions may be called on any thread.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {

// Returns nullopt for a name that is unknown, or that upstream no longer lets anyone switch.
std::optional<bool> find_feature_gate(std::string_view name);
// The same for a gate that must be in the table.
bool feature_enabled(std::string_view name);

// Whether a field belongs to a feature that is disabled or was removed.
bool is_disabled(const Field& field);
// Removes such fields from `doc`, a decoded document of `type`, unless `old` (null on create)
// already uses them. Returns a warning for each field that was removed.
std::vector<std::string> drop_disabled_fields(const Type& type, Value& doc, const Value* old);

}  // namespace skiff::api
