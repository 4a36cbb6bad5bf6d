#include "devices/allocated_devices.hpp"

namespace skiff::scheduler {

using api::Value;

void AllocatedDevices::count(const Value& allocation, int change) {
  for (const Value& result : allocation["devices"]["results"].items()) {
    // Admin access does not make a device unavailable to others.
    if (result["adminAccess"].as_bool()) continue;
    const std::string id = result["driver"].as_string() + "/" + result["pool"].as_string() + "/" +
                           result["device"].as_string();
    Use& use = uses_[id];
    const bool share = result["shareID"].is_string();
    (share ? use.shares : use.alone) += change;
    for (const api::Member& m : result["consumedCapacity"].members()) {
      if (!share) continue;
      api::Quantity& sum = use.consumed[std::string(m.name)];
      sum = change > 0 ? sum + quantity_of(m.value) : sum - quantity_of(m.value);
    }
    if (use.alone <= 0 && use.shares <= 0) uses_.erase(id);
  }
}

bool AllocatedDevices::taken(const std::string& device) const {
  const auto at = uses_.find(device);
  return at != uses_.end() && at->second.alone > 0;
}

const Amounts& AllocatedDevices::consumed(const std::string& device) const {
  static const Amounts none;
  const auto at = uses_.find(device);
  return at == uses_.end() ? none : at->second.consumed;
}

}  // namespace skiff::scheduler
