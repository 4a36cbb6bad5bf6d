// Defaulting by type: schema defaults first, then defaults that depend on other fields.
#pragma once

#include <initializer_list>

#include "skiff/api/editor.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::api {

// Sets a field at its position in the encoding order of `type`, and returns the stored value. An
// editor's setter would append it instead.
Value& set_field(const Type& type, Value& object, std::string_view name, Value v);
// Sets the field only if it is unset: absent or, unless it is a Go pointer, empty or zero. A null
// `v` stands for the schema's default.
void default_field(const Type& type, Value& object, std::string_view name, Value v);
// A copy of the map `entries`, sorted by key, with the entries of `defaults` that it lacks.
Value with_default_entries(MapView<Value> entries, MapView<Value> defaults);

// Applies defaults that the schema cannot express. Runs after the object's schema defaults and
// before those of nested objects.
using DefaultHook = void (*)(const Type& type, Value& object);

struct TypeDefault {
  std::string_view type;  // OpenAPI definition name
  DefaultHook hook;
};

using TypeDefaults = std::initializer_list<TypeDefault>;
extern const TypeDefaults kCoreDefaults;
extern const TypeDefaults kPodDefaults;
extern const TypeDefaults kGroupDefaults;

}  // namespace skiff::api
