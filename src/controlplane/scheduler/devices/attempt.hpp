// The device searches of one scheduling attempt, by node. Filter plugins cannot suspend, so a
// search that is too expensive for the strand is postponed, and the scheduler runs it on a
// worker thread before it filters again (docs/decisions/0026-memory-and-offloading.md).
#pragma once

#include "devices/devices.hpp"
#include "skiff/lib/base/loop_allowance.hpp"

namespace skiff::scheduler {

// The inventory and the allocations of `devices` must not change while this is in use.
class DeviceAttempt {
 public:
  struct Outcome {
    const Allocator* allocator;
    Result<DeviceSelection> selection;  // from Allocator::allocate()
  };

  DeviceAttempt(const Devices& devices, const PodInfo& pod)
      : devices_(devices), pod_uid_(pod.uid), claims_(devices.claims_for(pod)) {}

  const std::string& pod_uid() const noexcept { return pod_uid_; }
  const PodDeviceClaims& claims() const noexcept { return claims_; }
  Result<Allocator>& allocator_for(const PodInfo& pod, const NodeInfo& node);

  // Searches the node once. Returns null if the search is postponed or nothing is to be allocated.
  const Outcome* search(const PodInfo& pod, const NodeInfo& node);
  // Null unless the node has been searched.
  const Outcome* outcome(const std::string& node) const;

  // Whether search() postpones what exceeds the attempt's LoopAllowance.
  void set_postponing(bool postponing) noexcept { postponing_ = postponing; }
  bool has_postponed() const noexcept { return !postponed_.empty(); }
  // Fails like offload(). Nothing else may use this object meanwhile.
  Task<Result<void>> run_postponed();

 private:
  struct Postponed {
    Allocator* allocator;
    NodeInfo node;  // only the name and the labels: the node may change during the search
  };
  void search_postponed();

  const Devices& devices_;
  std::string pod_uid_;
  PodDeviceClaims claims_;
  // Keyed by the extended resources that a node lacks, which a claim must then provide.
  std::map<ResourceClasses, Result<Allocator>> allocators_;
  std::map<std::string, Outcome> outcomes_;
  bool postponing_ = false;
  LoopAllowance allowance_;
  std::vector<Postponed> postponed_;
};

}  // namespace skiff::scheduler
