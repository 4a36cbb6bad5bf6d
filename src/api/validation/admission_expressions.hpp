// Compiles the CEL expressions of admission policies and webhooks before they are stored.
#pragma once

#include "validation/validation.hpp"

namespace skiff::api {

void check_webhook_expressions(const Subject& s);
void check_validating_expressions(const Subject& s);
void check_mutating_expressions(const Subject& s);

}  // namespace skiff::api
