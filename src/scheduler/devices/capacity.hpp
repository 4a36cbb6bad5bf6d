// Computes the device capacity that a request consumes (KEP-5075, "Consumable Capacity"). Pure
// functions.
#pragma once

#include <optional>

#include "devices/inventory.hpp"

namespace skiff::scheduler {

// `asked`: {requests: {name: quantity}}, or null. Without a wish the policy's default is taken, or
// all there is; wishes are rounded up to what the policy allows. Empty: the device lacks something
// that is asked for, or its policy refuses.
std::optional<Amounts> consumption(const api::Value& device, const api::Value& asked);

// Whether `more` can be had of the device beside what its shares take already.
bool has_room(const api::Value& device, const Amounts& taken, const Amounts& more);

}  // namespace skiff::scheduler
