// The default plugins. Semantics, arguments and messages follow the upstream plugin of that name.
#pragma once

#include "plugins/args.hpp"
#include "skiff/controlplane/scheduler/configuration.hpp"
#include "skiff/controlplane/scheduler/plugin.hpp"

namespace skiff::scheduler {
class Devices;  // devices/devices.hpp
class Storage;  // storage.hpp
}  // namespace skiff::scheduler

namespace skiff::scheduler::plugins {

// Creates a built-in plugin by name. Returns null for those that the scheduler implements itself
// (PrioritySort, NodeName, DefaultBinder, DefaultPreemption), for DynamicResources, and for volume
// plugins without `storage`. Fails with bad_request for an unknown name or invalid args.
Result<PluginPtr> make(const std::string& name, const api::Value& args, const Storage* storage);
// `devices` must outlive the plugin.
Result<PluginPtr> make_dynamic_resources(const api::Value& args, Devices& devices);
// All of them, with upstream's order and weights.
std::vector<PluginRef> defaults();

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

// KEP-5328: a pod that restarts all its containers needs a kubelet that can.
class NodeDeclaredFeatures final : public FilterPlugin {
 public:
  std::string_view name() const override { return "NodeDeclaredFeatures"; }
  Reuse reuse() const override { return Reuse::results; }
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
  explicit NodeAffinity(NodeAffinityArgs args = {}) : args_(std::move(args)) {}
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
  NodeAffinityArgs args_;
};

// Host ports.
class NodePorts final : public FilterPlugin {
 public:
  std::string_view name() const override { return "NodePorts"; }
  Reuse reuse() const override { return Reuse::results; }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_allocatable | cluster_event::pod_deleted;
  }
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::string advice(const CycleState&, const PodInfo&, const NodeInfo&) const override;
};

// Compares requests with allocatable resources. Scores by how full a node would be.
class NodeResourcesFit final : public FilterPlugin, public ScorePlugin {
 public:
  explicit NodeResourcesFit(NodeResourcesFitArgs args = {}) : args_(std::move(args)) {}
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
  // Calls `report(name, requested, free, allocatable)` for each resource that the node lacks.
  template <class Report>
  void find_shortages(const CycleState&, const PodInfo&, const NodeInfo&, Report report) const;
  std::int64_t score_resource(std::int64_t used, std::int64_t capacity) const;

  NodeResourcesFitArgs args_;
};

// Prefers nodes where the pod would leave resource utilization balanced.
class NodeResourcesBalancedAllocation final : public ScorePlugin {
 public:
  explicit NodeResourcesBalancedAllocation(NodeResourcesBalancedAllocationArgs args = {})
      : args_(std::move(args)) {}
  std::string_view name() const override { return "NodeResourcesBalancedAllocation"; }
  Reuse reuse() const override { return Reuse::results; }
  std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const override;

 private:
  NodeResourcesBalancedAllocationArgs args_;
};

// topologySpreadConstraints (KEP-895). Pods without any are spread over nodes and zones with the
// other pods of their controller or Services, or by the profile's default constraints.
class PodTopologySpread final : public FilterPlugin, public ScorePlugin {
 public:
  explicit PodTopologySpread(PodTopologySpreadArgs args = {}) : args_(std::move(args)) {}
  std::string_view name() const override { return "PodTopologySpread"; }
  Reuse reuse() const override { return Reuse::state; }
  bool should_skip(const CycleState&, const PodInfo&) const override;
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_deleted | cluster_event::node_labels |
           cluster_event::node_taints | cluster_event::pod_deleted | cluster_event::pod_added;
  }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  void update_with_pod(CycleState&, const PodInfo&, const PodInfo&, const NodeInfo&,
                       int delta) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::string advice(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  void normalize_score(const CycleState&, const PodInfo&, const std::vector<const NodeInfo*>&,
                       std::vector<std::int64_t>&) const override;

 private:
  PodTopologySpreadArgs args_;
};

// podAffinity and podAntiAffinity, of the pod and of existing pods.
class InterPodAffinity final : public FilterPlugin, public ScorePlugin {
 public:
  explicit InterPodAffinity(InterPodAffinityArgs args = {}) : args_(args) {}
  std::string_view name() const override { return "InterPodAffinity"; }
  Reuse reuse() const override { return Reuse::state; }
  bool should_skip(const CycleState&, const PodInfo&) const override;
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_deleted | cluster_event::node_labels |
           cluster_event::pod_deleted | cluster_event::pod_added | cluster_event::namespaces;
  }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  void update_with_pod(CycleState&, const PodInfo&, const PodInfo&, const NodeInfo&,
                       int delta) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  void normalize_score(const CycleState&, const PodInfo&, const std::vector<const NodeInfo*>&,
                       std::vector<std::int64_t>&) const override;

 private:
  InterPodAffinityArgs args_;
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
