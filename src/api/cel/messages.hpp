// Literals of protobuf's well-known messages, such as google.protobuf.Int32Value{value: 1}. All but
// Empty stand for a plain value.
#pragma once

#include <span>

#include "cel/data.hpp"
#include "skiff/api/cel_types.hpp"

namespace skiff::api::cel {

struct MessageType {
  TypePtr fields;  // an object type
  TypePtr value;
};

// A scalar type that also admits null, such as `wrapper(int)`.
inline bool is_wrapper(const Type& type) { return type.name.starts_with("wrapper("); }

std::optional<MessageType> message_type(std::string_view name);

// `name` must have a message_type(). Fails if a field has the wrong type or is out of range.
Result<Data> message_value(std::string_view name, std::span<const Entry> fields);

}  // namespace skiff::api::cel
