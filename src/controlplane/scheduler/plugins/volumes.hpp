// Scheduler plugins for the constraints of PVCs and volumes.
#pragma once

#include "plugins/storage.hpp"
#include "skiff/controlplane/scheduler/plugin.hpp"

namespace skiff::scheduler::plugins {

// Filters nodes by where volumes exist or can be provisioned.
class VolumeBinding final : public FilterPlugin {
 public:
  explicit VolumeBinding(const Storage& storage) : storage_(storage) {}
  std::string_view name() const override { return "VolumeBinding"; }
  std::string pre_filter_rejection(const CycleState&) const override;
  bool should_skip(const CycleState& state, const PodInfo&) const override {
    return !state.contains(slot_);
  }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_labels | cluster_event::storage;
  }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;

 private:
  const Storage& storage_;
};

// Enforces ReadWriteOncePod claims, and disks that two pods on a node cannot share.
class VolumeRestrictions final : public FilterPlugin {
 public:
  explicit VolumeRestrictions(const Storage& storage) : storage_(storage) {}
  std::string_view name() const override { return "VolumeRestrictions"; }
  bool should_skip(const CycleState& state, const PodInfo&) const override {
    return !state.contains(slot_);
  }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::pod_deleted | cluster_event::storage;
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

 private:
  void update_with_pod(CycleState&, const PodInfo&, const PodInfo&, const NodeInfo&,
                       int delta) const;

  const Storage& storage_;
};

// Enforces the limit on each CSI driver's attached volumes in the node's CSINode.
class NodeVolumeLimits final : public FilterPlugin {
 public:
  explicit NodeVolumeLimits(const Storage& storage) : storage_(storage) {}
  std::string_view name() const override { return "NodeVolumeLimits"; }
  bool should_skip(const CycleState& state, const PodInfo&) const override {
    return !state.contains(slot_);
  }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::pod_deleted | cluster_event::storage;
  }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;

 private:
  const Storage& storage_;
};

// Zone and region labels of volumes.
class VolumeZone final : public FilterPlugin {
 public:
  explicit VolumeZone(const Storage& storage) : storage_(storage) {}
  std::string_view name() const override { return "VolumeZone"; }
  bool should_skip(const CycleState& state, const PodInfo&) const override {
    return !state.contains(slot_);
  }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_labels | cluster_event::storage;
  }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;

 private:
  const Storage& storage_;
};

}  // namespace skiff::scheduler::plugins
