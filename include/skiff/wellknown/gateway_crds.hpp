// Applying upstream's Gateway API CRDs replaces the built-in ones without conflicts.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::wellknown {

// True if `crd` is a Gateway API CRD that skiff installed.
bool is_builtin_gateway_crd(const api::Value& crd);

}  // namespace skiff::wellknown
