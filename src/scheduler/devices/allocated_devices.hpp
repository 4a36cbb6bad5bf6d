// Tracks allocated devices and the consumed capacity of shared ones, over all ResourceClaims.
#pragma once

#include <string>
#include <unordered_map>

#include "devices/inventory.hpp"

namespace skiff::scheduler {

class AllocatedDevices {
 public:
  // `allocation`: status.allocation of a claim; null changes nothing.
  void add(const api::Value& allocation) { count(allocation, 1); }
  void remove(const api::Value& allocation) { count(allocation, -1); }

  // Returns true if the device is allocated exclusively.
  bool taken(const std::string& device) const;
  // Returns true if the device is allocated, exclusively or shared.
  bool used(const std::string& device) const { return uses_.contains(device); }
  // Returns the total capacity that the allocations of a shared device consume.
  const Amounts& consumed(const std::string& device) const;

 private:
  struct Use {
    std::int64_t alone = 0;
    std::int64_t shares = 0;
    Amounts consumed;
  };
  void count(const api::Value& allocation, int change);

  std::unordered_map<std::string, Use> uses_;  // by Device::id
};

}  // namespace skiff::scheduler
