// `null` in a field of a custom object that is not nullable. Upstream drops it when it decodes a
// request, but does not decode the result of an apply, so that validation refuses it.
#pragma once

#include "skiff/api/codec.hpp"

namespace skiff::api {

// Like decode(), but keeps such nulls.
Result<void> decode_applied(const Type& type, Value& doc, std::vector<std::string>* unknown);

// Removes them. Does nothing for a built-in `type`.
void drop_invalid_nulls(const Type& type, Value& doc);

}  // namespace skiff::api
