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

#include "skiff/api/cel.hpp"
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
    type,       // inner: the type that it names, if known
    list,       // inner: the elements
    map,        // inner: keys and values
    object,     // has `fields`, or is an opaque library type
    optional,   // inner: the value type
    parameter,  // type parameter in a function signature
  };
  Kind kind = Kind::dyn;
  std::string name;  // identifies an object type or a parameter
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
TypePtr container_type(Type::Kind kind, std::vector<TypePtr> inner);
TypePtr object_type(std::string name, std::map<std::string, TypePtr, std::less<>> fields = {});
// An operation in the result of a mutating policy.
TypePtr json_patch_type();

using Variables = std::map<std::string, TypePtr, std::less<>>;

// The variables of admission policies and match conditions, without `params` and `variables`.
// `object` and `oldObject` are dyn.
const Variables& admission_variables();
// The type that a policy's variable has in later expressions: dyn, unless it is plain data.
TypePtr type_of_variable(const TypePtr& result);
// `user` in an AuthenticationConfiguration, and `request` in an AuthorizationConfiguration.
TypePtr user_type();
TypePtr access_review_type();

// What an expression may use beyond Kubernetes' base environment.
enum class Extension : std::uint8_t {
  none,
  device_selector,  // cel.bind()
  mutation,         // Object{}, JSONPatch{} and jsonpatch.escapeKey()
};

struct Checked {
  TypePtr type;                // result type
  std::uint64_t max_cost = 0;  // worst-case cost, in budget units
  Program program;
};

// Compiles a new expression over `variables` as upstream does, and estimates its cost. Fails with
// bad_request on a syntax error, a type error, or an invalid constant such as a pattern or a
// duration, with the position and mostly in upstream's wording: `found no matching overload for
// '_+_' applied to '(int, string)'`.
Result<Checked> check(std::string_view text, const Variables& variables,
                      Extension extension = Extension::none);
// Fails with bad_request unless the result has exactly this type. Dyn is no other type.
Result<void> expect_result(const Checked& checked, const Type& expected);

}  // namespace skiff::api::cel
