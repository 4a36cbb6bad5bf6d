// The merge strategy of a value in server-side apply: atomic (owned and replaced as a whole) or
// granular (its parts have their own owners). It comes from the schema tables for built-in kinds
// and from the OpenAPI schema for CRDs. Source: "Merge strategy" in the server-side apply
// documentation.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "apply/field_set.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::api {

struct Shape {
  // `object`: a struct, or an object in a CRD schema. `any`: as in JSON.
  Kind kind = Kind::any;
  bool atomic = false;            // owned and replaced as a whole
  const Field* field = nullptr;   // the field that holds this list or map
  const Type* type = nullptr;     // of a struct, or of the structs in a list or map
  const Value* schema = nullptr;  // set for custom resources
  bool below_preserved = false;   // an enclosing schema preserves unknown fields

  static Shape of(const Type& type) {
    return {Kind::object, type.atomic, nullptr, &type, type.schema};
  }
  static Shape of(const Field& f);
  static Shape of(const Value& schema);

  // The shape of a list's or map's elements.
  Shape item() const;
  // The shape of member `name`. Unknown struct fields are `any`: they were stored before the schema
  // changed.
  Shape member(std::string_view name) const;
  // Returns true if `name` is a struct field rather than a map key.
  bool is_struct_field(std::string_view name) const;
  // Returns true if the schema allows a member `name`.
  bool allows(std::string_view name) const;
  bool is_granular() const noexcept {
    return !atomic &&
           (kind == Kind::object || kind == Kind::map || kind == Kind::list || kind == Kind::any);
  }

  // The sorted keys of an associative list; empty for a set.
  std::vector<std::string_view> keys() const;
  // Returns the default JSON value of an omitted key, or "" if it has none.
  std::string default_of(std::string_view key) const;
};

// Returns the path element for `item` of an associative list: its keys (with defaults), or its
// value in a set. Fails if it cannot be identified.
Result<Name> item_step(const Shape& list, const std::vector<std::string_view>& keys,
                       const Value& item);

struct Item {
  Name step;
  const Value* value;
};
// Returns a list's items in order. Items without an identity, possible only in unvalidated
// documents, are identified by index.
std::vector<Item> items_of(const Shape& list, const Value& value);
// The same, sorted by the text of their steps. Duplicates keep their order.
std::vector<Item> sorted_items_of(const Shape& list, const Value& value);

}  // namespace skiff::api
