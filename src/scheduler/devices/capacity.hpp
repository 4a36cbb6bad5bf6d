// Computes the device capacity that a request consumes (KEP-5075, "Consumable Capacity"). Pure
// functions.
#pragma once

#include <optional>

#include "devices/inventory.hpp"

namespace skiff::scheduler {

// `requested` is {requests: {name: quantity}}, or null. An unspecified capacity takes the policy's
// default, or the whole capacity; requests are rounded up to an allowed value. Returns nullopt if
// the device lacks a requested capacity or its policy rejects the request.
std::optional<Amounts> consumption(const api::Value& device, const api::Value& requested);

// Whether `more` can be had of the device beside what its shares take already.
bool has_capacity(const api::Value& device, const Amounts& taken, const Amounts& more);

}  // namespace skiff::scheduler
