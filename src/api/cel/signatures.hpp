// CEL function signatures for the type checker.
#pragma once

#include <map>
#include <span>
#include <string>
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

// The bindings of type parameters in one call.
using Parameters = std::map<std::string, TypePtr, std::less<>>;
// Returns true if `actual` is assignable to `expected`, binding type parameters.
bool accepts(const TypePtr& expected, const TypePtr& actual, Parameters& parameters);
// Substitutes the type parameters in `type`. Unbound ones become dyn.
TypePtr resolved(const TypePtr& type, const Parameters& parameters);

}  // namespace skiff::api::cel
