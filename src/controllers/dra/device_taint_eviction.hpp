// Device taint eviction (KEP-5055): when to evict pods that use devices with NoExecute taints. Pure
// functions.
#pragma once

#include <functional>
#include <optional>

#include "dra/resource_claim.hpp"

namespace skiff::controllers {

// Returns a device's taints: {key, value, effect, timeAdded}.
using DeviceTaints = std::function<std::vector<Value>(
    const std::string& driver, const std::string& pool, const std::string& device)>;

// Returns the earliest eviction time due to taints on a claim's devices, or nullopt if none.
std::optional<WallTime> claim_eviction(const api::Object& claim, const DeviceTaints& taints_of);

std::unique_ptr<Controller> make_device_taint_eviction(Context context, const Options& options);

}  // namespace skiff::controllers
