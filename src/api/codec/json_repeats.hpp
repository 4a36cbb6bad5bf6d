// JSON with all occurrences of its keys.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::api {

// Like parse_json(), but the names in an object need not be unique. Only iterate over the result.
Result<Value> parse_json_with_repeats(std::string_view text);

}  // namespace skiff::api
