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
#include "skiff/client/informer.hpp"

namespace skiff::scheduler {

inline const client::Ref kResourceClaims{"resource.k8s.io", "v1", "resourceclaims"};

// The devices that a pod's ResourceClaims request.
struct DeviceDemand {
  // An allocated claim.
  struct Held {
    api::ObjectPtr claim;
    std::optional<NodeAffinityTerms> nodes;  // where they can be used; empty: everywhere
    bool lost = false;                       // they could not be made ready
    bool usable_on(const NodeInfo& node) const {
      return !lost && (!nodes || nodes->allows(node.labels, node.name));
    }
  };
  std::string missing;  // why the pod can run nowhere yet; "" otherwise
  std::vector<Held> held;
  std::vector<api::ObjectPtr> unallocated;
  ResourceClasses extended;  // requested extended resources that a DeviceClass backs
};

class DeviceAttempt;  // attempt.hpp

class Devices {
 public:
  // Called when a claim changes from `old` to `now` (null if absent). Both are null when the device
  // inventory changed.
  using Changed = std::function<void(const api::ObjectPtr& old, const api::ObjectPtr& now)>;

  // Takes its informers from the factory: before its start().
  Devices(Env env, client::Client& client, client::InformerFactory& informers, Changed changed);

  // Whether the pod has claims at all, and the names of those that exist or should.
  static bool requests_devices(const api::Object& pod);
  static std::vector<std::string> claims_of(const api::Object& pod);

  // Extended resources that device classes stand for.
  const ResourceClasses& resources() const noexcept { return resources_; }
  // Whether the pod needs devices by any way.
  bool concerns(const PodInfo& pod) const;

  // How long devices may take to get ready (bindingConditions).
  void set_timeout(Duration timeout) { timeout_ = timeout; }

  // Returns a claim that gates the pod's scheduling, or "".
  std::string waits_for(const api::Object& pod) const;
  DeviceDemand demand_of(const PodInfo& pod) const;
  // For the unallocated claims, and one for the extended resources among `lacking`, which a node
  // does not have itself. bad_request: a claim or a class is wrong.
  Result<Allocator> allocator_for(const PodInfo& pod, const DeviceDemand& demand,
                                  const ResourceClasses& lacking) const;

  // Until end_attempt(), a worker thread may read the inventory and the allocations, so changes to
  // them other than reserve() are deferred.
  std::shared_ptr<DeviceAttempt> begin_attempt(const PodInfo& pod);
  void end_attempt();
  // Returns the attempt that has begun for the pod, or else a new one for immediate use.
  std::shared_ptr<DeviceAttempt> attempt_for(const PodInfo& pod) const;

  // Assumes the allocation for the pod, until the claims reflect it or release_unwritten() reverts
  // it.
  void reserve(const PodInfo& pod, const std::string& node, const Allocator& allocator,
               const Choice& choice);
  // Writes the assumed allocations, reserves all ResourceClaims for the pod, and waits until the
  // devices are ready. Fails with conflict after a concurrent update.
  Task<Result<void>> bind(PodInfoPtr pod);
  // Call when the pod was bound or binding failed.
  void release_unwritten(const PodInfo& pod);

  // Returns a write that deallocates an otherwise unused claim which keeps the pod off other nodes,
  // or nullopt.
  std::optional<client::Write> deallocation_write(const PodInfo& pod,
                                                  const Snapshot& snapshot) const;

 private:
  struct Reservation {
    std::string pod;  // uid
    api::Value allocation;
    bool written = false;
    api::Value claim;  // that has to be created first; null: it exists
  };
  void on_claim(const api::ObjectPtr& old, const api::ObjectPtr& now);
  void list_resources();
  void change_outside_attempt(std::function<void()> change);
  void release(api::Value allocation);
  ResourceClasses extended_of(const PodInfo& pod) const;  // that the pod asks for
  Task<Result<void>> create_extended(PodInfoPtr pod);
  Task<Result<void>> store(PodInfoPtr pod, api::ObjectPtr claim, api::Value allocation);
  Task<Result<void>> wait_ready(PodInfoPtr pod);

  Env env_;
  client::Client& client_;
  client::Informer& claims_;
  client::Informer& classes_;
  Changed changed_;
  Duration timeout_ = std::chrono::minutes(10);
  ResourceClasses resources_;
  Inventory inventory_;
  AllocatedDevices allocated_;
  std::map<std::string, Reservation> reservations_;  // by the claim's uid
  Signal claims_changed_;
  std::shared_ptr<DeviceAttempt> attempt_;
  std::vector<std::function<void()>> deferred_changes_;
};

}  // namespace skiff::scheduler
