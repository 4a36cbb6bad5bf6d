// The rules of a definition, checked against its schema before any object is: whether their types
// fit, and whether they could cost too much (KEP-2876, "Resource constraints").
#pragma once

#include <string>

#include "skiff/api/codec.hpp"

namespace skiff::api::custom {

// `schema` has no other faults and hangs at `path`. Complaints are worded as upstream's.
void check_rule_types(const std::string& path, const Value& schema, FieldErrors& errors);

}  // namespace skiff::api::custom
