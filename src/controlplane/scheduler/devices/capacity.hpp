// Computes the device capacity that a request consumes (KEP-5075, "Consumable Capacity"). Pure
// functions.
#pragma once

#include <optional>

#include "devices/inventory.hpp"

namespace skiff::scheduler {

// An unspecified capacity takes the policy's default, or the whole capacity; requests are rounded
// up to an allowed value. Returns nullopt if the device lacks a requested capacity or its policy
// rejects the request.
std::optional<Amounts> consumption(resourcev1::Device device,
                                   resourcev1::CapacityRequirements requested);

// Whether the device's capacity covers `more` in addition to `taken`.
bool has_capacity(resourcev1::Device device, const Amounts& taken, const Amounts& more);

}  // namespace skiff::scheduler
