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
// Compares `before` with `after`. An absent non-pointer struct counts as empty, so an empty
// document represents the state before a create.
Difference compare(const Value& before, const Value& after, const Shape& shape);

// Merges an applied configuration into a live document: containers merge, leaves are replaced, and
// nothing is removed. Items in both lists take the configuration's order.
void merge(Value& live, const Value& config, const Shape& shape);

// Removes paths from `v`. Objects and lists that become empty are kept.
void remove(Value& v, const FieldSet& paths, const Shape& shape);

// Adds each member's parent fields (`.spec` for `.spec.replicas`), whose existence is implied.
void add_parents(FieldSet& set, const Shape& shape);

// Reconciles a set with a schema in which a field has become atomic: an owner of a part now owns
// the whole.
void reconcile_with_schema(FieldSet& set, const Shape& shape);

// Only an applied configuration must not repeat the key of a list's item.
enum class RepeatedItems : std::uint8_t { refuse, allow };

// Returns a document's schema violations in upstream's wording: `.spec.foo: field not declared in
// schema`.
std::vector<std::string> validate_typed(const Value& doc, const Type& type,
                                        RepeatedItems repeated = RepeatedItems::refuse);

}  // namespace skiff::api
