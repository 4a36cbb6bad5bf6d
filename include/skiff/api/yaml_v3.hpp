// YAML with the merge keys of its specification and of go-yaml v3, which kind uses.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::api {

// Like parse_yaml(), except that a mapping's own keys override those that `<<` merges into it,
// wherever they are, and that this does not count as a duplicate.
Result<Value> parse_yaml_v3(std::string_view text, std::vector<std::string>* duplicate_fields);

}  // namespace skiff::api
