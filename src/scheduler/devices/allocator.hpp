// The DRA allocator finds devices for a pod's ResourceClaims on one node (KEP-4381, "structured
// parameters"): the first combination that satisfies every request and constraint, in the order in
// which drivers list their pools, slices and devices.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "devices/allocated_devices.hpp"

namespace skiff::scheduler {

using FindClass = std::function<api::ObjectPtr(const std::string& device_class)>;

// Bounds the search, which is exponential, and for which all other pods wait.
inline constexpr std::size_t kMaxTries = 10'000;        // for one node
inline constexpr std::size_t kMaxTriesOfPod = 100'000;  // for all nodes together
// The same for evaluating selectors, in CEL cost units. Each node adds to the pod's allowance.
inline constexpr std::size_t kSelectorCostOfPod = 1'000'000, kSelectorCostPerNode = 2'000;

// A device request, or one of its alternatives.
struct DeviceRequest {
  std::string name;            // "gpu", or "gpu/large" for an alternative
  std::string request;         // "gpu"
  const api::Value* document;  // the `exactly` or `firstAvailable` entry
  api::ObjectPtr device_class;
  bool all = false;    // every device that matches
  bool admin = false;  // also devices that others use
  std::size_t count = 1;
  // Expressions that a device has to satisfy, with where each stands.
  std::vector<std::pair<std::string, std::string>> selectors;
};

struct ClaimRequests {
  api::ObjectPtr claim;
  std::vector<std::vector<DeviceRequest>> requests;  // each with its alternatives, best first
};

// bad_request: a class does not exist, or more is asked for than a claim can hold.
Result<ClaimRequests> read_requests(const api::ObjectPtr& claim, const FindClass& find_class);

struct Chosen {
  const Device* device = nullptr;
  const DeviceRequest* request_spec = nullptr;
  Amounts consumed;  // of a shared device
};
// For each claim its devices, in the order of its requests.
using Choice = std::vector<std::vector<Chosen>>;

struct DeviceSearch;
class Allocator {
 public:
  // All outlive this; neither changes meanwhile.
  Allocator(const Inventory& inventory, const AllocatedDevices& state,
            std::vector<ClaimRequests> claims)
      : inventory_(inventory), allocated_(state), claims_(std::move(claims)) {}

  // Fails with not_found if the node cannot satisfy the claims, unavailable if that is due to
  // inconsistent ResourceSlices, and bad_request for an invalid claim or class. May be stopped by a
  // LoopAllowance and repeated.
  Result<Choice> allocate(const NodeInfo& node);

  // After a refusal, in a few words: the first request that fails on its own, and why.
  std::string advice(const NodeInfo& node) const;

  const std::vector<ClaimRequests>& claims() const noexcept { return claims_; }

 private:
  const Inventory& inventory_;
  const AllocatedDevices& allocated_;
  std::vector<ClaimRequests> claims_;
  std::size_t tries_ = kMaxTriesOfPod;
  std::size_t selector_cost_ = kSelectorCostOfPod;  // what is left
};

// status.allocation of a claim for which `chosen` was found on `node`. `new_uid` names shares of
// devices.
api::Value allocation_of(const ClaimRequests& claim, const std::vector<Chosen>& chosen,
                         const std::string& node, const std::function<std::string()>& new_uid);

// Scores the chosen alternatives by their rank: 8 for each first choice.
std::int64_t preference(const ClaimRequests& claim, const std::vector<Chosen>& chosen);

}  // namespace skiff::scheduler
