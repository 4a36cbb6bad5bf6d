// The checks of server-side apply (apply.hpp) that mutating admission needs. Pure functions.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::api {

struct Type;  // schema.hpp

// Returns the list metadata.managedFields as it is stored: JSON, or "" if it is null or empty.
// Fails with bad_request if it is malformed.
Result<std::string> canonical_managed_fields(const Value& list);

// Returns the paths (".spec.tolerations") of the lists, maps and structs in `config` that an apply
// would replace as a whole. Like upstream's mutating admission policies, it follows the fields of
// structs and the items of lists, but not the values of maps.
std::vector<std::string> atomic_fields(const Type& type, const Value& config);

}  // namespace skiff::api
