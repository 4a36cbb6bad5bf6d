// Filters select the changes that a LoopController reacts to. A filter is a function
// `bool(T previous, T current)` of two views. `previous` is unset for a creation, and `current` for
// a deletion; all fields of an unset view are empty.
#pragma once

#include "skiff/api/view.hpp"

namespace skiff::controllers::when {

struct Always {
  bool operator()(api::View, api::View) const { return true; }
};

inline bool deleted(api::View /*previous*/, api::View current) { return !current.is_set(); }
inline bool created_or_updated(api::View /*previous*/, api::View current) {
  return current.is_set();
}
inline bool created_or_deleted(api::View previous, api::View current) {
  return previous.is_set() != current.is_set();
}

// The object exists and satisfies `predicate(T)`.
auto matches(auto predicate) {
  return [predicate](auto, auto current) { return current.is_set() && predicate(current); };
}

// `predicate(T)` is true now, and was not before.
auto becomes(auto predicate) {
  return [predicate](auto previous, auto current) {
    return predicate(current) && !predicate(previous);
  };
}

// `value_of(T)` has changed. It is also applied to the unset view.
auto differs(auto value_of) {
  return
      [value_of](auto previous, auto current) { return value_of(previous) != value_of(current); };
}

// Every creation and deletion, and the updates that change `value_of(T)`.
auto changed(auto value_of) {
  return [value_of](auto previous, auto current) {
    return created_or_deleted(previous, current) || value_of(previous) != value_of(current);
  };
}

}  // namespace skiff::controllers::when
