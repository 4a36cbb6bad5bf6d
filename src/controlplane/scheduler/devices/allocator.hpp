// The DRA allocator finds devices for a pod's ResourceClaims on one node (KEP-4381, "structured
// parameters"): the first combination that satisfies every request and constraint, in the order in
// which drivers list their pools, slices and devices.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "devices/inventory.hpp"

namespace skiff::scheduler {

using FindClass = std::function<Ptr<resourcev1::DeviceClass>(const std::string& name)>;

// Bounds the search, which is exponential, and for which all other pods wait.
inline constexpr std::size_t kMaxTries = 10'000;        // for one node
inline constexpr std::size_t kMaxTriesOfPod = 100'000;  // for all nodes together
// The same for evaluating selectors, in CEL cost units. Each node adds to the pod's allowance.
inline constexpr std::size_t kSelectorCostOfPod = 1'000'000, kSelectorCostPerNode = 2'000;

inline constexpr std::size_t kMaxClaims = 64;  // per pod; bounds the search depth

// A device request, or one of its alternatives.
struct DeviceRequest {
  std::string name;         // "gpu", or "gpu/large" for an alternative
  std::string parent_name;  // "gpu"
  // The `exactly` entry, or a `firstAvailable` entry, which has its fields except adminAccess.
  resourcev1::ExactDeviceRequest spec = api::absent<resourcev1::ExactDeviceRequest>();
  Ptr<resourcev1::DeviceClass> device_class;
  bool all = false;    // every device that matches
  bool admin = false;  // also devices that others use
  std::size_t count = 1;
  resourcev1::ResourceClaim claim = api::absent<resourcev1::ResourceClaim>();  // for error messages

  // Whether the `requests` of a constraint or configuration include this one. Empty includes all.
  bool is_among(api::ListView<std::string> requests) const {
    return requests.empty() || requests.contains(name) || requests.contains(parent_name);
  }
};

struct ClaimRequests {
  Ptr<resourcev1::ResourceClaim> claim;
  std::vector<std::vector<DeviceRequest>> requests;  // each with its alternatives, best first
};

// Fails with bad_request if a class does not exist or the claim requests too many devices.
Result<ClaimRequests> read_requests(const Ptr<resourcev1::ResourceClaim>& claim,
                                    const FindClass& find_class);

struct SelectedDevice {
  const Device* device = nullptr;
  const DeviceRequest* request = nullptr;
  Amounts consumed;  // of a shared device
};
// For each claim its devices, in the order of its requests.
using DeviceSelection = std::vector<std::vector<SelectedDevice>>;

class Allocator {
 public:
  // `inventory` and `allocated` must outlive this object, and must not change while it is in use.
  Allocator(const Inventory& inventory, const AllocatedDevices& allocated,
            std::vector<ClaimRequests> claims)
      : inventory_(inventory), allocated_(allocated), claims_(std::move(claims)) {}

  // Fails with not_found if the node cannot satisfy the claims, unavailable if that is due to
  // inconsistent ResourceSlices, and bad_request for an invalid claim or class. May be stopped by a
  // LoopAllowance and repeated.
  Result<DeviceSelection> allocate(const NodeInfo& node);

  // After allocate() failed, describes the first request that cannot be satisfied even alone.
  std::string advice(const NodeInfo& node) const;

  const std::vector<ClaimRequests>& claims() const noexcept { return claims_; }

 private:
  const Inventory& inventory_;
  const AllocatedDevices& allocated_;
  std::vector<ClaimRequests> claims_;
  std::size_t tries_left_ = kMaxTriesOfPod;
  std::size_t selector_cost_left_ = kSelectorCostOfPod;
};

// Returns the claim's status.allocation. `new_uid` generates the IDs of shares.
Document<resourcev1::AllocationResult> allocation_of(const ClaimRequests& claim,
                                                     const std::vector<SelectedDevice>& selected,
                                                     const std::string& node,
                                                     const std::function<std::string()>& new_uid);

// Scores the chosen alternatives by their rank: 8 for each first choice.
std::int64_t alternatives_score(const ClaimRequests& claim,
                                const std::vector<SelectedDevice>& selected);

}  // namespace skiff::scheduler
