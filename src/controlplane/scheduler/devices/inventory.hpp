// The devices that drivers offer, read from their ResourceSlices (KEP-4381).
#pragma once

#include <map>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "skiff/api/device_selector.hpp"
#include "skiff/api/editor.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/views/resource.hpp"
#include "skiff/controlplane/scheduler/snapshot.hpp"

namespace skiff::scheduler {

namespace resourcev1 = api::resourcev1;
using api::Document;

using Amounts = std::map<std::string, api::Quantity, std::less<>>;  // by name

api::Quantity quantity_of(const api::Value& text);  // 0 if it is absent or invalid

// Where a slice or a device can be used.
struct NodeAvailability {
  std::string node;  // nodeName, or ""
  bool all_nodes = false;
  std::optional<NodeAffinityTerms> nodes;
  corev1::NodeSelector selector;  // the source of `nodes`; a view of the slice

  // `Spec` is a ResourceSliceSpec or a Device.
  template <class Spec>
  explicit NodeAvailability(Spec spec)
      : node(spec.node_name()), all_nodes(spec.all_nodes()), selector(spec.node_selector()) {
    if (selector.is_set()) nodes = NodeAffinityTerms::require(selector.json());
  }
  bool includes(const NodeInfo& node_info) const;
};

struct Device {
  Device(resourcev1::Device device, NodeAvailability nodes)
      : spec(device), availability(std::move(nodes)) {}

  resourcev1::Device spec;        // a view of the slice
  NodeAvailability availability;  // of the device itself or of its slice
  std::string id;                 // "driver/pool/device"
  std::string driver;
  bool shared = false;                      // allowMultipleAllocations
  std::map<std::string, Amounts> consumes;  // counter set -> counters
  // The index of the slice's first device that differs from this one only in its name.
  std::size_t first_identical = 0;

  // An attribute by its full name ("gpu.example.com/cores"); check is_set().
  resourcev1::DeviceAttribute attribute(const std::string& name) const;
  // Evaluates a CEL selector, and caches the result because a Device never changes. Adds the work
  // done to `cost`, in CEL cost units.
  const Result<bool>& satisfies(const std::string& expression, std::size_t& cost) const;

 private:
  mutable std::unordered_map<std::string, Result<bool>> match_cache_;
};

struct Slice {
  Ptr<resourcev1::ResourceSlice> published;
  Ptr<resourcev1::ResourceSlice> object;  // with the taints of DeviceTaintRules
  std::string driver;
  std::string pool;
  std::int64_t generation = 0;
  std::int64_t count = 0;  // of slices in the pool
  std::vector<Device> devices;
  std::map<std::string, Amounts> counters;  // counter set -> counters that devices share

  explicit Slice(Ptr<resourcev1::ResourceSlice> slice);
};

// A driver's pool as one node sees it.
struct Pool {
  std::string name;                  // "driver/pool"
  std::string unusable_reason;       // why nothing can be allocated from it, or ""
  bool incomplete = false;           // the driver is still writing it
  std::vector<const Slice*> slices;  // with devices for the node
  std::vector<const Slice*> all;     // of the newest generation
};

class Inventory {
 public:
  void set(const Ptr<resourcev1::ResourceSlice>& slice);
  void remove(const std::string& slice);
  // Adds, replaces or removes a DeviceTaintRule. Either pointer may be null.
  void set_rule(const Ptr<resourcev1::DeviceTaintRule>& old,
                const Ptr<resourcev1::DeviceTaintRule>& now);

  // Returns the pools with devices for the node, sorted by name, except that pools with
  // bindingConditions come last. Valid until the next change.
  std::vector<Pool> pools_of(const NodeInfo& node) const;

 private:
  using Slices = std::map<std::string, Slice>;  // by name

  Ptr<resourcev1::ResourceSlice> with_taints(const Ptr<resourcev1::ResourceSlice>& slice) const;

  std::map<std::string, Ptr<resourcev1::DeviceTaintRule>> rules_;  // by name
  std::map<std::string, Slices> pools_;                            // by "driver/pool"
  std::unordered_map<std::string, std::string> pool_of_;           // slice -> pool
  // Node name, or "" for any node -> pool -> number of slices.
  std::unordered_map<std::string, std::map<std::string, std::size_t>> by_node_;
};

// Tracks allocated devices and the consumed capacity of shared ones, over all ResourceClaims.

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
