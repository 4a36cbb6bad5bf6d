// Schema-aware document operations for server-side apply. Recursion is bounded by the parser's
// depth limit.
#pragma once

#include <string>
#include <vector>

#include "apply/field_set.hpp"
#include "apply/shape.hpp"

namespace skiff::api {

// Every leaf that `v` mentions, and every list item and map key.
FieldSet fields_of(const Value& v, const Shape& shape);

struct Difference {
  FieldSet changed;  // new, or with another value
  FieldSet removed;
  bool empty() const noexcept { return changed.empty() && removed.empty(); }
};
// What differs from `before` to `after`. A struct that is absent where Go always has one counts as
// empty: so an empty document stands for what there was before a create.
Difference compare(const Value& before, const Value& after, const Shape& shape);

// Lays an applied configuration over a live document: parts merge, leaves are replaced, nothing
// goes away. Items that both lists have take the configuration's order.
void merge(Value& live, const Value& config, const Shape& shape);

// Takes places out of `v`; what becomes empty stays, as an empty object or list.
void remove(Value& v, const FieldSet& places, const Shape& shape);

// Adds the named fields on the way to every member: `.spec` for `.spec.replicas`. Their existence
// follows from what is in them.
void add_parents(FieldSet& set, const Shape& shape);

// Brings a set up to date with a schema in which a place has become atomic: who owned a part of it
// owns it whole.
void fit(FieldSet& set, const Shape& shape);

// Says what in an applied configuration the schema does not allow, in upstream's words:
// `.spec.foo: field not declared in schema`.
std::vector<std::string> find_problems(const Value& config, const Type& type);

}  // namespace skiff::api
