// The default plugins. Semantics, arguments and messages follow the upstream plugin of that name.
#pragma once

#include "skiff/scheduler/plugin.hpp"

namespace skiff::scheduler {
class Storage;  // storage.hpp
}

namespace skiff::scheduler::plugins {

// Creates a built-in plugin by name. Returns null for those that the scheduler implements itself
// (PrioritySort, DefaultBinder, DefaultPreemption) and for volume plugins without `storage`. Fails
// with bad_request for an unknown name or invalid args.
Result<PluginPtr> make(const std::string& name, const api::Value& args, const Storage* storage);

// spec.schedulingGates.
class SchedulingGates final : public PreEnqueuePlugin {
 public:
  std::string_view name() const override { return "SchedulingGates"; }
  Status pre_enqueue(const PodInfo&) const override;
};

// Nodes marked by `kubectl cordon`, unless the pod tolerates that.
class NodeUnschedulable final : public FilterPlugin {
 public:
  std::string_view name() const override { return "NodeUnschedulable"; }
  Reuse reuse() const override { return Reuse::results; }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_taints;
  }
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::string advice(const CycleState&, const PodInfo&, const NodeInfo&) const override;
};

// spec.nodeName given by the user.
class NodeName final : public FilterPlugin {
 public:
  std::string_view name() const override { return "NodeName"; }
  Reuse reuse() const override { return Reuse::results; }
  ClusterEvents events_to_register() const override { return cluster_event::node_added; }
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
};

// Rejects untolerated NoSchedule and NoExecute taints; prefers fewer untolerated PreferNoSchedule
// ones.
class TaintToleration final : public FilterPlugin, public ScorePlugin {
 public:
  std::string_view name() const override { return "TaintToleration"; }
  Reuse reuse() const override { return Reuse::results; }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_taints;
  }
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::string advice(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  void normalize_score(const CycleState&, const PodInfo&, const std::vector<const NodeInfo*>&,
                       std::vector<std::int64_t>&) const override;
};

// spec.nodeSelector and spec.affinity.nodeAffinity, and what the profile adds for every pod.
class NodeAffinity final : public FilterPlugin, public ScorePlugin {
 public:
  // `added`: args.addedAffinity, a NodeAffinity.
  explicit NodeAffinity(const api::Value& added = {});
  std::string_view name() const override { return "NodeAffinity"; }
  Reuse reuse() const override { return Reuse::results; }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_labels;
  }
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::string advice(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  void normalize_score(const CycleState&, const PodInfo&, const std::vector<const NodeInfo*>&,
                       std::vector<std::int64_t>&) const override;

 private:
  NodeAffinityTerms added_;
};

// Host ports.
class NodePorts final : public FilterPlugin {
 public:
  std::string_view name() const override { return "NodePorts"; }
  Reuse reuse() const override { return Reuse::results; }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::pod_deleted;
  }
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::string advice(const CycleState&, const PodInfo&, const NodeInfo&) const override;
};

// A resource by which nodes are compared.
struct WeightedResource {
  enum class Kind : std::uint8_t { cpu, memory, ephemeral_storage, extended };
  Kind kind = Kind::cpu;
  std::string name;
  std::int64_t weight = 1;
  std::int64_t of(const Resources& r) const;
  // [{name, weight}]; CPU and memory when there are none.
  static std::vector<WeightedResource> list(const api::Value& specs);
};

// Requests against allocatable. Scores by how full a node would be.
class NodeResourcesFit final : public FilterPlugin, public ScorePlugin {
 public:
  enum class Strategy : std::uint8_t {
    least_allocated,
    most_allocated,
    requested_to_capacity_ratio
  };
  NodeResourcesFit() = default;
  static Result<PluginPtr> make(const api::Value& args);
  std::string_view name() const override { return "NodeResourcesFit"; }
  Reuse reuse() const override { return Reuse::results; }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_allocatable |
           cluster_event::pod_deleted | cluster_event::devices;
  }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::string advice(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const override;

 private:
  bool ignores(const std::string& resource) const;
  bool left_to_dra(const CycleState&, const std::string& resource, const NodeInfo&) const;
  std::int64_t score_resource(std::int64_t used, std::int64_t capacity) const;

  Strategy strategy_ = Strategy::least_allocated;
  std::vector<WeightedResource> resources_ = WeightedResource::list({});
  std::vector<std::pair<std::int64_t, std::int64_t>> shape_;  // percent used -> score
  std::vector<std::string> ignored_;                          // names; a group ends with '/'
};

// Prefers nodes where the pod would leave resource utilization balanced.
class NodeResourcesBalancedAllocation final : public ScorePlugin {
 public:
  explicit NodeResourcesBalancedAllocation(const api::Value& resources = {})
      : resources_(WeightedResource::list(resources)) {}
  std::string_view name() const override { return "NodeResourcesBalancedAllocation"; }
  Reuse reuse() const override { return Reuse::results; }
  std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const override;

 private:
  std::vector<WeightedResource> resources_;
};

// topologySpreadConstraints (KEP-895). Pods without any are spread over nodes and zones with the
// other pods of their controller or Services, or by the profile's default constraints.
class PodTopologySpread final : public FilterPlugin, public ScorePlugin {
 public:
  PodTopologySpread() = default;
  static Result<PluginPtr> make(const api::Value& args);
  std::string_view name() const override { return "PodTopologySpread"; }
  Reuse reuse() const override { return Reuse::state; }
  bool should_skip(const CycleState&, const PodInfo&) const override;
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_deleted | cluster_event::node_labels |
           cluster_event::node_taints | cluster_event::pod_deleted | cluster_event::pod_added;
  }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  void add_pod(CycleState& state, const PodInfo& pod, const PodInfo& other,
               const NodeInfo& node) const override {
    update_with_pod(state, pod, other, node, 1);
  }
  void remove_pod(CycleState& state, const PodInfo& pod, const PodInfo& other,
                  const NodeInfo& node) const override {
    update_with_pod(state, pod, other, node, -1);
  }
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::string advice(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  void normalize_score(const CycleState&, const PodInfo&, const std::vector<const NodeInfo*>&,
                       std::vector<std::int64_t>&) const override;

 private:
  void update_with_pod(CycleState&, const PodInfo&, const PodInfo&, const NodeInfo&,
                       int delta) const;

  bool system_defaulted_ = true;            // else: by these, which may be none
  std::vector<SpreadConstraint> defaults_;  // without selectors
};

// podAffinity and podAntiAffinity, of the pod and of existing pods.
class InterPodAffinity final : public FilterPlugin, public ScorePlugin {
 public:
  InterPodAffinity() = default;
  static Result<PluginPtr> make(const api::Value& args);
  std::string_view name() const override { return "InterPodAffinity"; }
  Reuse reuse() const override { return Reuse::state; }
  bool should_skip(const CycleState&, const PodInfo&) const override;
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_labels | cluster_event::pod_deleted |
           cluster_event::pod_added | cluster_event::namespaces;
  }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  void add_pod(CycleState& state, const PodInfo& pod, const PodInfo& other,
               const NodeInfo& node) const override {
    update_with_pod(state, pod, other, node, 1);
  }
  void remove_pod(CycleState& state, const PodInfo& pod, const PodInfo& other,
                  const NodeInfo& node) const override {
    update_with_pod(state, pod, other, node, -1);
  }
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  void normalize_score(const CycleState&, const PodInfo&, const std::vector<const NodeInfo*>&,
                       std::vector<std::int64_t>&) const override;

 private:
  void update_with_pod(CycleState&, const PodInfo&, const PodInfo&, const NodeInfo&,
                       int delta) const;

  // The score of an existing pod's required affinity for the new pod (hardPodAffinityWeight).
  std::int64_t hard_pod_affinity_weight_ = 1;
  bool ignore_preferred_terms_of_existing_pods_ =
      false;  // preferences of existing pods count only for pods with some
};

// Prefers nodes that already hold the pod's images.
class ImageLocality final : public ScorePlugin {
 public:
  std::string_view name() const override { return "ImageLocality"; }
  Reuse reuse() const override { return Reuse::results; }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const override;
};

}  // namespace skiff::scheduler::plugins
