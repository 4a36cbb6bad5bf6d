// CEL function signatures for the type checker.
#pragma once

#include <span>
#include <string_view>
#include <vector>

#include "cel/functions.hpp"
#include "skiff/api/cel_types.hpp"

namespace skiff::api::cel {

struct Signature {
  bool method = false;
  std::vector<TypePtr> arguments;  // for a method, the receiver comes first
  TypePtr result;
  const FunctionEntry* entry = nullptr;
};

// Returns all overloads of a function; empty if it is unknown.
std::span<const Signature> signatures_of(std::string_view function);

// The zero or empty value of a type that has one, else null.
Data zero_value(Type::Kind kind);

// A type as FunctionEntry::signatures spells it, such as "list(string)".
TypePtr parse_type(std::string_view text);

}  // namespace skiff::api::cel
