// The devices that drivers offer, read from their ResourceSlices (KEP-4381).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "skiff/api/device_selector.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/scheduler/snapshot.hpp"

namespace skiff::scheduler {

using Amounts = std::map<std::string, api::Quantity, std::less<>>;  // by name

api::Quantity quantity_of(const api::Value& text);  // 0 when it is none

// Where a slice or a device can be used.
struct Reach {
  std::string node;  // "" for no single one
  bool everywhere = false;
  std::optional<NodeAffinityTerms> nodes;
  api::Value selector;  // the same as a NodeSelector document

  // From nodeName, allNodes and nodeSelector of `document`.
  static Reach from(const api::Value& document);
  bool includes(const NodeInfo& node_info) const;
};

struct Device {
  std::string id;  // "driver/pool/device"
  std::string driver;
  const api::Value* document = nullptr;     // in its slice
  Reach reach;                              // of the device itself or of its slice
  bool shared = false;                      // allowMultipleAllocations
  std::map<std::string, Amounts> consumes;  // counter set -> counters
  // The first device of the slice that differs from this one in nothing but the name.
  std::size_t like = 0;

  // An attribute by its full name ("gpu.example.com/cores"); null when it has none.
  const api::Value& attribute(const std::string& name) const;
  // Whether a CEL expression holds. Answers are kept: a device never changes. Adds the work that it
  // took to `cost`, in CEL cost units.
  const Result<bool>& satisfies(const std::string& expression, std::size_t& cost) const;

 private:
  mutable std::unordered_map<std::string, Result<bool>> match_cache_;
};

struct Slice {
  api::ObjectPtr object;  // holds the devices' documents
  std::string driver;
  std::string pool;
  std::int64_t generation = 0;
  std::int64_t count = 0;  // of slices in the pool
  std::vector<Device> devices;
  std::map<std::string, Amounts> counters;  // counter set -> counters that devices share

  explicit Slice(api::ObjectPtr slice);
};

// A driver's pool as one node sees it.
struct Pool {
  std::string name;                  // "driver/pool"
  std::string problem;               // why nothing can be taken from it now; "" otherwise
  bool partial = false;              // the driver is still writing it
  std::vector<const Slice*> slices;  // with devices for the node
  std::vector<const Slice*> all;     // of the newest generation
};

class Inventory {
 public:
  void set(const api::ObjectPtr& slice);
  void remove(const std::string& slice);

  // Pools with anything for the node, by name; those whose devices need preparing first
  // (bindingConditions) come last. Valid until the next change.
  std::vector<Pool> pools_of(const NodeInfo& node) const;
  bool empty() const noexcept { return pools_.empty(); }

 private:
  using Slices = std::map<std::string, Slice>;  // by name

  std::map<std::string, Slices> pools_;                   // by "driver/pool"
  std::unordered_map<std::string, std::string> pool_of_;  // slice -> pool
  // Which pools have to be looked at for a node; "": for every node.
  std::unordered_map<std::string, std::map<std::string, std::size_t>> by_node_;
};

}  // namespace skiff::scheduler
