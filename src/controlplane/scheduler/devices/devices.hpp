// The scheduler's Dynamic Resource Allocation (DRA) state (KEP-4381): ResourceClaims, free devices,
// and assumed allocations that are not yet written.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "devices/allocator.hpp"
#include "devices/extended.hpp"
#include "skiff/api/client/typed_informer.hpp"

namespace skiff::scheduler {

// The state of a pod's ResourceClaims.
struct PodDeviceClaims {
  struct Allocated {
    Ptr<resourcev1::ResourceClaim> claim;
    std::optional<NodeAffinityTerms> nodes;  // where its devices are available; unset for all nodes
    bool binding_failed = false;             // a binding condition failed or timed out
    bool usable_on(const NodeInfo& node) const {
      return !binding_failed && (!nodes || nodes->allows(node.labels, node.name));
    }
  };
  std::string unschedulable_reason;  // why the pod fits no node yet, or ""
  std::vector<Allocated> allocated;
  std::vector<Ptr<resourcev1::ResourceClaim>> unallocated;
  ResourceClasses extended;  // requested extended resources that a DeviceClass backs
};

class DeviceAttempt;  // attempt.hpp

class Devices {
 public:
  using ClaimPtr = Ptr<resourcev1::ResourceClaim>;
  using ClaimHandler = std::function<void(const ClaimPtr& old, const ClaimPtr& now)>;

  // Construct before InformerFactory::start(). `claim_changed` is called like an informer's
  // handler, and `devices_changed` when a class or slice changes or an assumed allocation is
  // reverted.
  Devices(Env env, client::Client& client, client::InformerFactory& informers,
          ClaimHandler claim_changed, std::function<void()> devices_changed);

  // Returns the pod's ResourceClaims, except those not yet created from their templates.
  static std::vector<std::string> claim_names(corev1::Pod pod);

  // The extended resources that DeviceClasses provide.
  const ResourceClasses& extended_resources() const noexcept { return extended_resources_; }
  // Whether the pod has ResourceClaims or requests one of extended_resources().
  bool needs_devices(const PodInfo& pod) const;

  // How long devices may take to meet their bindingConditions.
  void set_binding_timeout(Duration timeout) { binding_timeout_ = timeout; }

  // Describes the first of the pod's claims that does not exist; "" if all do.
  std::string missing_claim_reason(corev1::Pod pod) const;
  PodDeviceClaims claims_for(const PodInfo& pod) const;
  // Covers the unallocated claims, and the extended resources in `lacking`, which a node does not
  // advertise. Fails like read_requests().
  Result<Allocator> allocator_for(const PodInfo& pod, const PodDeviceClaims& claims,
                                  const ResourceClasses& lacking) const;

  // Until end_attempt(), a worker thread may read the inventory and the allocations, so changes to
  // them other than reserve() are deferred.
  std::shared_ptr<DeviceAttempt> begin_attempt(const PodInfo& pod);
  void end_attempt();
  // Returns the attempt that has begun for the pod, or else a new one for immediate use.
  std::shared_ptr<DeviceAttempt> attempt_for(const PodInfo& pod) const;

  // Assumes the allocation, until the claims show it or release_unwritten() reverts it.
  void reserve(const PodInfo& pod, const std::string& node, const Allocator& allocator,
               const DeviceSelection& selection);
  // Writes the assumed allocations, reserves all ResourceClaims for the pod, and waits until the
  // devices are ready. Fails with conflict after a concurrent update.
  Task<Result<void>> bind(PodInfoPtr pod);
  // Reverts the pod's assumed allocations that bind() has not written.
  void release_unwritten(const PodInfo& pod);

  // Returns a write that gives up a claim which keeps the pod off other nodes, or nullopt.
  std::optional<client::Write> deallocation_write(const PodInfo& pod,
                                                  const Snapshot& snapshot) const;

 private:
  using Allocation = Document<resourcev1::AllocationResult>;
  // An assumed allocation.
  struct Reservation {
    std::string pod;  // uid
    Allocation allocation;
    bool written = false;
    std::optional<Document<resourcev1::ResourceClaim>> claim_to_create;  // for extended resources
  };
  void on_claim(const ClaimPtr& old, const ClaimPtr& now);
  void change_outside_attempt(std::function<void()> change);
  void release(Allocation allocation);
  ResourceClasses requested_extended_resources(const PodInfo& pod) const;
  Task<Result<void>> create_extended_resource_claim(PodInfoPtr pod);
  Task<Result<void>> bind_claim(PodInfoPtr pod, ClaimPtr claim,
                                std::optional<Allocation> allocation);
  Task<Result<void>> wait_ready(PodInfoPtr pod);

  Env env_;
  client::Resource<resourcev1::ResourceClaim> claim_client_;
  client::Resource<corev1::Pod> pod_client_;
  client::TypedInformer<resourcev1::ResourceClaim> claims_;
  client::TypedInformer<resourcev1::DeviceClass> classes_;
  ClaimHandler claim_changed_;
  std::function<void()> devices_changed_;
  Duration binding_timeout_ = std::chrono::minutes(10);
  ResourceClasses extended_resources_;
  Inventory inventory_;
  AllocatedDevices allocated_;
  std::map<std::string, Reservation, std::less<>> reservations_;  // by the claim's uid
  Signal claim_signal_;                                           // notified when a claim changes
  std::shared_ptr<DeviceAttempt> attempt_;
  std::vector<std::function<void()>> deferred_changes_;
};

}  // namespace skiff::scheduler
