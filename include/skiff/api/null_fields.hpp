// The fields of built-in kinds that upstream writes as `null` while they are unset: times, and
// lists, maps and pointers without Go's `omitempty`. Generated clients and JSON patches depend on
// them. So they are in an object's JSON text, but not in its parsed document (Object::root()),
// where an unset field is always absent.
//
// Everything here may be used on any thread.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::api {

// The null fields of one struct type, at any depth. Instances have static lifetime.
struct NullFields {
  // Those of the kind that `doc` names in apiVersion and kind. A custom resource has none.
  static const NullFields& of(const Value& doc);
  static const NullFields& of(std::string_view api_version, std::string_view kind);
  // Those in the field `name`; null if there are none.
  const NullFields* inside(std::string_view name) const;

  // Appends the JSON of `value`, this struct's field `name`, with the null fields inside it.
  void append_value(std::string& out, std::string_view name, const Value& value) const;
  // Appends `,"NAME":null` for each of `names` that `object` lacks. `out` ends inside that object.
  void append_absent(std::string& out, const Value& object) const;

  std::vector<std::string_view> names;  // the struct's own null fields
  // Its fields that are structs, or lists of them, with null fields.
  std::vector<std::pair<std::string_view, const NullFields*>> nested;
};

// Leaves a document unchanged unless its apiVersion and kind are built in.
void add_null_fields(Value& doc);

}  // namespace skiff::api
