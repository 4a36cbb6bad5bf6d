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
  bool whole = false;             // atomic
  const Field* field = nullptr;   // of a list or map that stands in a field
  const Type* type = nullptr;     // of a struct, or of the structs in a list or map
  const Value* schema = nullptr;  // set for custom resources

  static Shape of(const Type& type) {
    return {Kind::object, type.atomic, nullptr, &type, type.schema};
  }
  static Shape of(const Field& f);
  static Shape of(const Value& schema);

  // What a list or map holds.
  Shape item() const;
  // What stands under `name`. Names that a struct does not know are `any`: they were stored before
  // the schema changed.
  Shape member(std::string_view name) const;
  // Returns true if `name` is a struct field rather than a map key.
  bool names(std::string_view name) const;
  // Whether `name` may stand in this object at all.
  bool allows(std::string_view name) const;
  bool has_parts() const noexcept {
    return !whole &&
           (kind == Kind::object || kind == Kind::map || kind == Kind::list || kind == Kind::any);
  }

  // Of a list whose items have identities: their keys, sorted; none: a set.
  std::vector<std::string_view> keys() const;
  // JSON of a key that an item leaves out; "" when it has no default.
  std::string default_of(std::string_view key) const;
};

// The step that leads to `item` of a list whose items have identities: its keys (absent ones by
// their defaults), or its value in a set. An error says why it has none.
Result<Name> item_step(const Shape& list, const std::vector<std::string_view>& keys,
                       const Value& item);

struct Item {
  Name step;
  const Value* value;
};
// The items of a list in its order. Those without an identity, which only unchecked documents have,
// go by their position.
std::vector<Item> items_of(const Shape& list, const Value& value);

}  // namespace skiff::api
