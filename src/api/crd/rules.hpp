// Evaluates x-kubernetes-validations, the CEL validation rules of CRDs (KEP-2876).
#pragma once

#include <string>

#include "skiff/api/codec.hpp"

namespace skiff::api::custom {

// What is wrong with a schema's rules before anything is checked by them.
void check_rules(const std::string& path, const Value& rules, FieldErrors& errors);

// Everything that the rules in `schema` refuse of `doc`. Rules that mention `oldSelf` hold only
// where there was a value before. All rules together have one budget.
void validate_rules(const Value& schema, const Value& doc, const Value* old, FieldErrors& errors);

}  // namespace skiff::api::custom
