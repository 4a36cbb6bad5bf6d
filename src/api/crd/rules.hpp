// Evaluates x-kubernetes-validations, the CEL validation rules of CRDs (KEP-2876).
#pragma once

#include <string>

#include "skiff/api/codec.hpp"

namespace skiff::api::custom {

// Validates the rule definitions themselves.
void check_rules(const std::string& path, const Value& rules, FieldErrors& errors);

// Evaluates the rules in `schema` on `doc`, with one shared cost budget. Transition rules
// (`oldSelf`) apply only where an old value exists.
void validate_rules(const Value& schema, const Value& doc, const Value* old, FieldErrors& errors);

}  // namespace skiff::api::custom
