// Lets the next version of an object share its unchanged parts with the stored one. See
// docs/decisions/0050-allocator-and-request-cost.md.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::api {

// Returns a copy of `value` that shares those of its JSON objects that are parts of an
// Object::root(), in constant time for each, and may keep that whole document alive. Any non-const
// access to a shared object first replaces it by a copy of its own, one level deep. References and
// views into that object which were taken before do not follow: they keep showing the original.
//
// Any thread may use and destroy the copy. Ordinary copies of it are deep.
Value share(const Value& value);

// Like share(), for a stored object that is about to be edited. The root and "metadata" are not
// shared, so views of them stay valid.
Value next_version(const Value& root);

// Whether `value` is an object of an Object::root(), or shares one.
bool is_shared(const Value& value) noexcept;

// Whether both are the same non-empty object in memory, and so are equal.
inline bool is_same_object(const Value& a, const Value& b) noexcept {
  return !a.members().empty() && a.members().data() == b.members().data();
}

}  // namespace skiff::api
