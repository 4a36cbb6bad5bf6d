// CEL function signatures for the type checker.
#pragma once

#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/cel_types.hpp"

namespace skiff::api::cel {

struct Signature {
  bool method = false;
  std::vector<TypePtr> arguments;  // of a method the receiver comes first
  TypePtr result;
};

// All of a name; empty for an unknown one.
std::span<const Signature> signatures_of(std::string_view function);

// What type parameters stand for in one call.
using Parameters = std::map<std::string, TypePtr, std::less<>>;
// Whether a value of type `given` may stand where `wanted` is asked for; binds parameters.
bool accepts(const TypePtr& wanted, const TypePtr& given, Parameters& parameters);
// `type` with its parameters replaced; what nothing is known of is dyn.
TypePtr resolved(const TypePtr& type, const Parameters& parameters);

}  // namespace skiff::api::cel
