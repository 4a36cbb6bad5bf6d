#include "devices/allocated_devices.hpp"

namespace skiff::scheduler {

void AllocatedDevices::count(resourcev1::AllocationResult allocation, int delta) {
  for (const auto result : allocation.devices().results()) {
    // Admin access does not make a device unavailable to others.
    if (result.admin_access()) continue;
    const std::string id = result.driver() + "/" + result.pool() + "/" + result.device();
    Use& use = uses_[id];
    (result.has_share_id() ? use.shares : use.exclusive) += delta;
    for (const auto [name, amount] : result.consumed_capacity()) {
      if (!result.has_share_id()) continue;
      api::Quantity& sum = use.consumed[std::string(name)];
      sum = delta > 0 ? sum + quantity_of(amount) : sum - quantity_of(amount);
    }
    if (use.exclusive <= 0 && use.shares <= 0) uses_.erase(id);
  }
}

bool AllocatedDevices::is_exclusive(const std::string& device) const {
  const auto at = uses_.find(device);
  return at != uses_.end() && at->second.exclusive > 0;
}

const Amounts& AllocatedDevices::consumed(const std::string& device) const {
  static const Amounts none;
  const auto at = uses_.find(device);
  return at == uses_.end() ? none : at->second.consumed;
}

}  // namespace skiff::scheduler
