// Checks and evaluates x-kubernetes-validations, the CEL validation rules of CRDs (KEP-2876).
#pragma once

#include <string>

#include "skiff/api/cel.hpp"
#include "skiff/api/codec.hpp"

namespace skiff::api::custom {

// Upstream's cost limit for one object: ten expressions at their limit.
constexpr std::uint64_t kObjectBudget = 10 * cel::kExpressionBudget;

// Validates the rule definitions themselves.
void check_rules(const std::string& path, const Value& rules, FieldErrors& errors);

// Evaluates the rules in `schema` on `doc`, and subtracts their cost from `budget`. Transition
// rules (`oldSelf`) apply only where an old value exists.
void validate_rules(const Value& schema, const Value& doc, const Value* old, FieldErrors& errors,
                    std::uint64_t& budget);

// Type-checks a CRD's CEL validation rules against its schema and estimates their cost (KEP-2876,
// "Resource constraints").
// `schema`, located at `path`, must be otherwise valid. Error messages match upstream.
void check_rule_types(const std::string& path, const Value& schema, FieldErrors& errors);

}  // namespace skiff::api::custom
