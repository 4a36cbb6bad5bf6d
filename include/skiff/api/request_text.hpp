// Where upstream reads the text of a request differently from other JSON and YAML.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::api {

struct Type;  // schema.hpp

// Like parse_json(), for an object of the built-in `type` that has repeated keys. Go decodes each
// occurrence into the same struct. So structs are merged by field, maps by key and lists by
// position, with the length of the last one. Fails if a value has the wrong type, even if it is
// replaced. The result is not decoded yet.
Result<Value> merge_repeated_keys(const Type& type, std::string_view json);

// Like parse_yaml(), but refuses the escape `\/` even if the text is JSON.
Result<Value> parse_yaml_request(std::string_view text, std::vector<std::string>* duplicate_fields);

}  // namespace skiff::api
