// Limits for API objects that a server has accepted. The defaults of ParseLimits are for requests
// only: the server adds fields to an object, and lists, watch events and reviews add levels.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::api {

// No write nests an object deeper, counting its managedFields, so a client can send back what it
// has read. Objects that skiff 0.1.0 stored may be deeper.
inline constexpr std::size_t kMaxObjectDepth = ParseLimits().max_depth;

// For a stored object, a part of one, or a document that contains some. The caller bounds the size
// of the text when it reads it.
inline constexpr ParseLimits kStoredLimits{.max_bytes = SIZE_MAX, .max_depth = 4 * kMaxObjectDepth};

// Of a response that a client buffers and that may be a whole collection.
inline constexpr std::size_t kMaxListBytes = 1U << 30U;

inline Result<Value> parse_stored_json(std::string_view text) {
  return parse_json(text, kStoredLimits);
}

// Value::depth() of well-formed JSON, without parsing it.
std::size_t json_depth(std::string_view json);

}  // namespace skiff::api
