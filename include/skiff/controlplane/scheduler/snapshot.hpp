// The scheduler's view of the cluster: nodes with their pods, including assumed pods, whose binding
// is not yet in the informers' caches, and nominated pods. It is upstream's cache, snapshot and pod
// nominator in one: it changes only between scheduling cycles, so it is consistent without being
// copied. Plugins read it.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "skiff/controlplane/scheduler/pod_info.hpp"

namespace skiff::scheduler {

struct NodeInfo {
  static constexpr std::size_t kNoPosition = static_cast<std::size_t>(-1);

  std::string name;
  // Index among existing nodes; kNoPosition if only its pods are known.
  std::size_t position = kNoPosition;
  api::Value labels;
  std::vector<Taint> taints;
  bool unschedulable = false;
  bool can_restart_all_containers = false;
  Resources allocatable;
  std::vector<HostPort> reserved_ports;                  // of skiff and LoadBalancer Services
  std::unordered_map<std::string, std::int64_t> images;  // name -> bytes

  std::vector<PodInfoPtr> pods;
  Resources requested;
  Resources nonzero_requested;
  std::size_t pods_with_affinity = 0;      // pods with inter-pod (anti-)affinity
  std::vector<PodInfoPtr> nominated_pods;  // waiting for their preemption victims

  bool exists() const noexcept { return position != kNoPosition; }
  const api::String* label(std::string_view key) const;  // null if absent
  void set_node(corev1::Node node);
  void add_pod(PodInfoPtr pod);
  PodInfoPtr remove_pod(const std::string& uid);  // null if it is not on this node
};

// The number of one controller's pods on each node, excluding terminating pods.
using PodCountsByNode = std::unordered_map<const NodeInfo*, std::int64_t>;

// The values of one topology label for all nodes. Each distinct value is a domain, numbered from 0.
class Topology {
 public:
  static constexpr std::uint32_t kNone = UINT32_MAX;  // the node lacks the label
  std::uint32_t domain_of(const NodeInfo& node) const { return domains_[node.position]; }
  std::size_t size() const noexcept { return numbers_.size(); }
  void set(const NodeInfo& node, const api::String* value);

 private:
  std::vector<std::uint32_t> domains_;  // by NodeInfo::position
  std::unordered_map<std::string, std::uint32_t> numbers_;
};

class Snapshot {
 public:
  // Receives change notifications, for caches derived from the snapshot.
  class Observer {
   public:
    virtual ~Observer() = default;
    // `pod` was added to (`delta` 1) or removed from (-1) an existing node.
    virtual void pod_count_changed(const PodInfo& pod, const NodeInfo& node, int delta) = 0;
    // The nominated or terminating pods of an existing node changed.
    virtual void nominations_or_victims_changed(const NodeInfo& node) = 0;
    // A node, a namespace, a Service or dra_resources() changed.
    virtual void cluster_changed() = 0;
  };
  // `observer` must stay alive as long as the snapshot can change.
  void add_observer(Observer& observer) { observers_.push_back(&observer); }

  void set_node(corev1::Node node);
  void remove_node(const std::string& name);

  // Updates a pod, replacing its assumed state. Terminal and unassigned pods are removed.
  void set_pod(PodInfoPtr pod);
  void remove_pod(const std::string& uid);
  // Assumes that the pod is on `node`, until set_pod() confirms it or forget_pod() reverts it.
  void assume_pod(const PodInfoPtr& pod, const std::string& node);
  void forget_pod(const std::string& uid);
  bool is_assumed_pod(const std::string& uid) const { return assumed_.contains(uid); }
  std::string assumed_node_of(const std::string& uid) const;  // "": none

  // Reserves resources on `node` for a pending pod, until it is scheduled or the nomination
  // deleted.
  void add_nominated_pod(PodInfoPtr pod, const std::string& node);
  void delete_nominated_pod(const std::string& uid);
  const NodeInfo* nominated_node_of(const std::string& uid) const;  // null: none
  bool has_nominated_anti_affinity() const noexcept {
    return !nominated_with_anti_affinity_.empty();
  }
  // Marks a preemption victim as terminating before the caches show it. unmark_victim() reverts
  // this.
  void mark_victim(const std::string& uid);
  void unmark_victim(const std::string& uid);
  bool is_terminating(const PodInfo& pod) const {
    return pod.deleting || victims_.contains(pod.uid);
  }
  // Returns true if any scheduled pod has a lower priority.
  bool has_pods_below(std::int64_t priority) const {
    return !priorities_.empty() && priorities_.begin()->first < priority;
  }

  // Sets the extended resources that a ResourceClaim can provide on nodes that do not advertise
  // them.
  void set_dra_resources(std::set<std::string, std::less<>> resources) {
    dra_resources_ = std::move(resources);
    cluster_changed();
  }
  const std::set<std::string, std::less<>>& dra_resources() const noexcept {
    return dra_resources_;
  }

  void set_namespace(const std::string& name, api::Value labels);
  void remove_namespace(const std::string& name);
  const api::Value& namespace_labels(const std::string& name) const;

  // Records a Service's selector, which is used to spread pods without a controller.
  void set_service(const api::NamespacedName& key, const api::Value& selector);
  void remove_service(const api::NamespacedName& key) { set_service(key, {}); }
  // Returns the merged selectors of all Services that match the pod; empty if none does.
  api::LabelSelector service_selector_of(const PodInfo& pod) const;
  const PodCountsByNode& pod_counts_of_controller(const std::string& controller_uid) const;

  const std::vector<NodeInfo*>& nodes() const noexcept { return nodes_; }
  NodeInfo* find(const std::string& name) const;
  std::int64_t nodes_with_image(const std::string& image) const;
  // The result is valid until a node changes.
  std::shared_ptr<const Topology> topology(const std::string& label) const;
  // The number of scheduled pods with inter-pod (anti-)affinity.
  std::size_t pods_with_affinity() const noexcept { return pods_with_affinity_; }

 private:
  void add_pod(PodInfoPtr pod, const std::string& node);
  void count_pod(const PodInfo& pod, const NodeInfo& node, int delta);
  NodeInfo& find_or_add(const std::string& name);
  void erase_if_unused(const NodeInfo& node);
  void count_images(const NodeInfo& node, int delta);
  void nominations_or_victims_changed(const NodeInfo* node);
  void cluster_changed();

  // A NodeInfo outlives its Node while pods are still known on it.
  std::unordered_map<std::string, std::unique_ptr<NodeInfo>> by_name_;
  std::vector<NodeInfo*> nodes_;                                  // nodes that exist
  std::unordered_map<std::string, NodeInfo*> pod_node_;           // by pod uid
  std::unordered_set<std::string> assumed_;                       // pod uids
  std::unordered_map<std::string, NodeInfo*> nominated_;          // by pod uid
  std::unordered_set<std::string> nominated_with_anti_affinity_;  // pod uids
  std::unordered_set<std::string> victims_;                       // pod uids
  std::map<std::int64_t, std::int64_t> priorities_;  // priority -> number of scheduled pods
  std::set<std::string, std::less<>> dra_resources_;
  std::map<std::string, api::Value> namespaces_;
  std::unordered_map<std::string, std::int64_t> image_nodes_;
  std::unordered_map<std::string, PodCountsByNode> pods_by_controller_;  // by the controller's uid
  std::map<api::NamespacedName, api::LabelSelector> services_;
  std::size_t pods_with_affinity_ = 0;
  mutable std::map<std::string, std::shared_ptr<Topology>> topologies_;  // built lazily
  std::vector<Observer*> observers_;
};

// Whether `term`'s selector and namespaces match `pod`.
bool term_matches(const AffinityTerm& term, const PodInfo& pod, const Snapshot& snapshot);

}  // namespace skiff::scheduler
