// Pure functions that the built-in controllers share with those of features.
#pragma once

#include <string>

#include "skiff/api/object.hpp"

namespace skiff::controllers {

// An owner reference with controller and blockOwnerDeletion set.
api::Value controller_reference(const api::Object& owner);

// For hashes and keys: sorts members and omits null ones. Unlike JSON, it has trailing commas.
void append_canonical_json(std::string& out, const api::Value& value);

}  // namespace skiff::controllers
