// The allocation manager: tracks the resources and host ports of this node's pods, and checks
// whether more fits.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "spec/resources.hpp"

namespace skiff::kubelet {

class AllocationManager {
 public:
  // `allocatable` holds quantities for "cpu", "memory" and "pods". It is read on each call and must
  // outlive this object.
  explicit AllocationManager(const std::map<std::string, std::string>& allocatable)
      : allocatable_(allocatable) {}

  struct Shortage {
    std::string resource;
    std::string message;
    std::int64_t missing = 0;  // as in ResourceAmounts::of()
  };
  // One entry for each resource of which `requested` does not fit in place of the pod's current
  // allocation. ResourceAmounts::others are checked only if `node` is not null. As upstream, an
  // extended resource that it does not list always fits: something else manages it.
  std::vector<Shortage> shortages(const std::string& uid, const ResourceAmounts& requested,
                                  const Ptr<corev1::Node>& node) const;
  std::int64_t used_by_others(const std::string& uid, const std::string& resource) const;
  bool contains(const std::string& uid) const { return allocated_.contains(uid); }
  // Replaces the pod's allocation, whether or not it fits.
  void reserve_resources(const std::string& uid, const ResourceAmounts& amounts);
  // Reserves all of the pod's host ports, or none. Returns false on a conflict.
  bool reserve_ports(const std::string& uid, corev1::Pod pod);
  void release(const std::string& uid);

  // `callback` notifies each waiting pod when resources are released, by priority, then
  // Guaranteed pods first, then by waiting time. The pod must check again, and wait again if
  // necessary.
  void on_capacity(std::function<void(const std::string& uid)> callback) {
    callback_ = std::move(callback);
  }
  void wait_for_capacity(const std::string& uid, std::int64_t priority, bool guaranteed);

 private:
  struct Waiter {
    std::int64_t priority = 0;
    bool guaranteed = false;
    std::uint64_t arrival = 0;
  };
  void notify_waiters();

  const std::map<std::string, std::string>& allocatable_;
  struct HostPort {
    std::string address;  // "" for all addresses
    std::string uid;
  };
  std::multimap<std::pair<std::string, std::int64_t>, HostPort> ports_;  // by protocol and port
  std::map<std::string, ResourceAmounts> allocated_;
  std::map<std::string, Waiter> waiting_;
  std::uint64_t arrivals_ = 0;
  bool notifying_ = false;
  std::function<void(const std::string&)> callback_;
};

}  // namespace skiff::kubelet
