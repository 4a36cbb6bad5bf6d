// Parses and canonicalizes API scalar types that have their own format, as Go's decoders do.
#pragma once

#include <string>

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {

// Checks and canonicalises a value that is not null. Errors carry upstream's wording.
Result<void> canonical_quantity(Value& v);
Result<void> canonical_time(Value& v, bool micro);

// As JSON names a value's type in messages: "string", "number 1.5", "bool", "array", "object".
std::string json_type_name(const Value& v, bool with_number);

}  // namespace skiff::api
