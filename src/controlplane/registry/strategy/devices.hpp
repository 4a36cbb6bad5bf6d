// Strategy hooks for resource.k8s.io.
#pragma once

#include "strategy/strategy.hpp"

namespace skiff::registry::devices {

void check_claim(Call& call, const Value& doc, const Value* old, api::FieldErrors& errors);
void check_template(Call& call, const Value& doc, const Value* old, api::FieldErrors& errors);
void claim_status(Call& call, Value& doc, const Value& old);
Result<void> taint_rule_create(Call& call, Value& doc);
Result<void> taint_rule_update(Call& call, Value& doc, const Value& old);
Result<void> slice_create(Call& call, Value& doc);

}  // namespace skiff::registry::devices
