// CEL type checking against document schemas, and static estimation of the worst-case cost. The
// estimate equals upstream's exactly, because it decides which validation rules a CRD may have.
//
//   const TypePtr self = cel::type_of_schema(schema, true);
//   const auto checked = cel::check("self.replicas > 1", {{"self", self}, {"oldSelf", self}});
//   checked->type->kind == Type::Kind::boolean;  checked->max_cost <= 10'000'000;
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api::cel {

struct Type;
using TypePtr = std::shared_ptr<const Type>;

struct Type {
  enum class Kind : std::uint8_t {
    dyn,  // determined at run time
    null,
    boolean,
    integer,
    uinteger,
    number,
    string,
    bytes,
    duration,
    timestamp,
    type,
    list,       // inner: the elements
    map,        // inner: keys and values
    object,     // has `fields`, or is an opaque library type
    optional,   // inner: the value type
    parameter,  // type parameter in a function signature
  };
  Kind kind = Kind::dyn;
  std::string name;  // set for objects and parameters
  std::vector<TypePtr> inner;
  std::map<std::string, TypePtr, std::less<>> fields;  // keyed by CEL field name

  // For types derived from a schema: a value's maximum number of characters or elements, and its
  // minimum JSON size in bytes.
  std::uint64_t max_size = 0;
  std::uint64_t min_bytes = 0;

  std::string text() const;  // "list(string)"
};

// Returns the type for a structural schema, or null if such values are not accessible from CEL.
// With `root`, the schema describes a whole object, which always has kind, apiVersion and name.
TypePtr type_of_schema(const Value& schema, bool root);
// Returns the CEL type, including fields, for a built-in API type.
TypePtr type_of(const api::Type& type);
// Returns a type without inner types or fields.
TypePtr plain_type(Type::Kind kind);
TypePtr optional_type(TypePtr inner);

using Variables = std::map<std::string, TypePtr, std::less<>>;

struct Checked {
  TypePtr type;                // result type
  std::uint64_t max_cost = 0;  // worst-case cost, in budget units
};
// The reason of a check() that fails because an object type lacks a selected field.
inline constexpr ErrorReason kUndefinedField{"CelUndefinedField"};

// Type-checks an expression over `variables` and estimates its cost. Fails with bad_request if
// Program::compile rejects it or on a type error, with the position and in upstream's wording:
// `found no matching overload for '_+_' applied to '(int, string)'`.
Result<Checked> check(std::string_view text, const Variables& variables);

}  // namespace skiff::api::cel
