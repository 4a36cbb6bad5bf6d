// Tracks allocated devices and the consumed capacity of shared ones, over all ResourceClaims.
#pragma once

#include <string>
#include <unordered_map>

#include "devices/inventory.hpp"

namespace skiff::scheduler {

class AllocatedDevices {
 public:
  // An absent allocation changes nothing.
  void add(resourcev1::AllocationResult allocation) { count(allocation, 1); }
  void remove(resourcev1::AllocationResult allocation) { count(allocation, -1); }

  // Returns true if the device is allocated exclusively.
  bool is_exclusive(const std::string& device) const;
  // Returns true if the device is allocated, exclusively or shared.
  bool is_allocated(const std::string& device) const { return uses_.contains(device); }
  // Returns the total capacity that the allocations of a shared device consume.
  const Amounts& consumed(const std::string& device) const;

 private:
  struct Use {
    std::int64_t exclusive = 0;
    std::int64_t shares = 0;
    Amounts consumed;
  };
  void count(resourcev1::AllocationResult allocation, int delta);

  std::unordered_map<std::string, Use> uses_;  // by Device::id
};

}  // namespace skiff::scheduler
