// Tells the author of a refused update what it has changed, where upstream prints a diff.
#pragma once

#include <string>

#include "skiff/api/value.hpp"

namespace skiff::api {

// A line for each of the first fields below `path` that differ, for the end of a message:
// `\n  spec.containers[0].command[1]: "a" -> "b"`. Long values are left out.
std::string changed_fields(const std::string& path, const Value& now, const Value& before);

}  // namespace skiff::api
