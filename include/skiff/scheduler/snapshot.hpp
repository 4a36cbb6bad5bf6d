// The scheduler's view of the cluster: nodes with the pods on them, including pods that were just
// placed ("assumed") and whose binding is not yet in the caches. It changes only between
// placements, so within one event loop iteration it is a consistent snapshot without being copied.
// Plugins read it.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "skiff/scheduler/pod_info.hpp"

namespace skiff::scheduler {

struct NodeInfo {
  static constexpr std::size_t kNoDomain = static_cast<std::size_t>(-1);

  std::string name;
  // Index among existing nodes; kNoDomain if only its pods are known.
  std::size_t position = kNoDomain;
  api::Value labels;
  std::vector<Taint> taints;
  bool unschedulable = false;
  Resources allocatable;
  std::unordered_map<std::string, std::int64_t> images;  // name -> bytes

  std::vector<PodInfoPtr> pods;
  Resources requested;
  Resources nonzero_requested;
  std::size_t affinity_pods = 0;      // pods with inter-pod (anti-)affinity
  std::vector<PodInfoPtr> nominated;  // pods nominated to this node by preemption

  const std::string* label(const std::string& key) const;
  void set_node(const api::Object& node);
  void add_pod(PodInfoPtr pod);
  PodInfoPtr remove_pod(const std::string& uid);  // null: not here
};

// The number of one controller's pods on each node, excluding terminating pods.
using PodCountsByNode = std::unordered_map<const NodeInfo*, std::int64_t>;

// The values of one topology label for all nodes. Each distinct value is a domain, numbered from 0.
class Topology {
 public:
  static constexpr std::uint32_t kNone = UINT32_MAX;  // the node lacks the label
  std::uint32_t domain_of(const NodeInfo& node) const { return domains_[node.position]; }
  std::size_t size() const noexcept { return numbers_.size(); }
  void set(const NodeInfo& node, const std::string* value);

 private:
  std::vector<std::uint32_t> domains_;  // by NodeInfo::position
  std::unordered_map<std::string, std::uint32_t> numbers_;
};

class Snapshot {
 public:
  // Change notifications for caches derived from the snapshot.
  class Observer {
   public:
    virtual ~Observer() = default;
    // `pod` was added to (`change` 1) or removed from (-1) an existing node.
    virtual void moved(const PodInfo& pod, const NodeInfo& node, int change) = 0;
    // The nominated or terminating pods of an existing node changed.
    virtual void touched(const NodeInfo& node) = 0;
    // A node, namespace or Service changed.
    virtual void changed() = 0;
  };
  // `observer` must stay alive as long as the snapshot can change.
  void add_observer(Observer& observer) { observers_.push_back(&observer); }

  void set_node(const api::Object& node);
  void remove_node(const std::string& name);

  // Updates a pod, replacing its assumed state. Terminal and unassigned pods are removed.
  void set_pod(PodInfoPtr pod);
  void remove_pod(const std::string& uid);
  // Assumes that the pod is on `node`, until set_pod() confirms it or forget() reverts it.
  void assume(const PodInfoPtr& pod, const std::string& node);
  void forget(const std::string& uid);
  bool assumed(const std::string& uid) const { return assumed_.contains(uid); }

  // Nominates a pending pod to `node`, reserving resources until withdrawn or the pod is scheduled.
  void nominate(PodInfoPtr pod, const std::string& node);
  void clear_nomination(const std::string& uid);
  const NodeInfo* nominated_node_of(const std::string& uid) const;  // null: none
  bool nominates_anti_affinity() const noexcept { return !repelling_.empty(); }
  // Marks a preemption victim as terminating before the caches show it. unmark_victim() reverts
  // this.
  void mark_victim(const std::string& uid);
  void unmark_victim(const std::string& uid);
  bool is_terminating(const PodInfo& pod) const {
    return pod.deleting || victims_.contains(pod.uid);
  }
  // Returns true if any scheduled pod has a lower priority.
  bool has_below(std::int64_t priority) const {
    return !priorities_.empty() && priorities_.begin()->first < priority;
  }

  // Sets the extended resources that a ResourceClaim can provide on nodes that do not advertise
  // them.
  void set_claimable(std::set<std::string, std::less<>> resources) {
    claimable_ = std::move(resources);
    changed();
  }
  const std::set<std::string, std::less<>>& claimable() const noexcept { return claimable_; }

  void set_namespace(const std::string& name, api::Value labels);
  void remove_namespace(const std::string& name);
  const api::Value& namespace_labels(const std::string& name) const;

  // Records a Service's selector, which is used to spread pods without a controller.
  void set_service(const api::NamespacedName& key, const api::Value& selector);
  void remove_service(const api::NamespacedName& key) { set_service(key, {}); }
  // Returns the merged selectors of all Services that match the pod; empty if none does.
  api::LabelSelector services_of(const PodInfo& pod) const;
  const PodCountsByNode& siblings(const std::string& controller_uid) const;
  std::size_t zones() const noexcept { return zones_.size(); }

  const std::vector<NodeInfo*>& nodes() const noexcept { return order_; }
  NodeInfo* find(const std::string& name) const;
  std::size_t nodes_with_image(const std::string& image) const;
  // The result is valid until a node changes.
  std::shared_ptr<const Topology> topology(const std::string& label) const;
  // The number of scheduled pods with inter-pod (anti-)affinity.
  std::size_t affinity_pods() const noexcept { return affinity_pods_; }

 private:
  void place(PodInfoPtr pod, const std::string& node);
  void count(const PodInfo& pod, const NodeInfo& node, int change);
  void count_node(const NodeInfo& node, int change);
  void touched(const NodeInfo* node);
  void changed();

  // A NodeInfo outlives its Node while pods are still known on it.
  std::unordered_map<std::string, std::unique_ptr<NodeInfo>> by_name_;
  std::vector<NodeInfo*> order_;                            // nodes that exist
  std::unordered_map<std::string, std::string> pod_node_;   // pod uid -> node name
  std::unordered_map<std::string, std::string> assumed_;    // pod uid -> node name
  std::unordered_map<std::string, std::string> nominated_;  // pod uid -> node name
  std::unordered_set<std::string> repelling_;               // nominated pods with anti-affinity
  std::unordered_set<std::string> victims_;                 // pod uids
  std::map<std::int64_t, std::size_t> priorities_;          // priority -> number of scheduled pods
  std::set<std::string, std::less<>> claimable_;
  std::map<std::string, api::Value> namespaces_;
  std::unordered_map<std::string, std::size_t> image_nodes_;
  std::unordered_map<std::string, std::size_t> zones_;         // zone -> number of nodes
  std::unordered_map<std::string, PodCountsByNode> siblings_;  // by the controller's uid
  std::map<api::NamespacedName, api::LabelSelector> services_;
  std::size_t affinity_pods_ = 0;
  mutable std::map<std::string, std::shared_ptr<Topology>> topologies_;  // built lazily
  std::vector<Observer*> observers_;
};

// Whether `term`'s selector and namespaces match `pod`.
bool term_matches(const PodAffinityTerm& term, const PodInfo& pod, const Snapshot& snapshot);

}  // namespace skiff::scheduler
