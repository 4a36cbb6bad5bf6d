// Scheduler plugins for the constraints of PVCs and volumes.
#pragma once

#include "plugins/storage.hpp"
#include "skiff/controlplane/scheduler/plugin.hpp"

namespace skiff::scheduler::plugins {

// Has a state only for the pods that it concerns.
class VolumePlugin : public FilterPlugin {
 public:
  explicit VolumePlugin(const Storage& storage) : storage_(storage) {}
  bool should_skip(const CycleState& state, const PodInfo&) const override {
    return !state.contains(slot_);
  }

 protected:
  const Storage& storage_;
};

// Filters nodes by where volumes exist or can be provisioned.
class VolumeBinding final : public VolumePlugin {
 public:
  using VolumePlugin::VolumePlugin;
  std::string_view name() const override { return "VolumeBinding"; }
  std::string pre_filter_rejection(const CycleState&) const override;
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_labels | cluster_event::storage;
  }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
};

// Enforces ReadWriteOncePod claims, and disks that two pods on a node cannot share.
class VolumeRestrictions final : public VolumePlugin {
 public:
  using VolumePlugin::VolumePlugin;
  std::string_view name() const override { return "VolumeRestrictions"; }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_deleted | cluster_event::pod_deleted |
           cluster_event::storage;
  }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  void update_with_pod(CycleState&, const PodInfo&, const PodInfo&, const NodeInfo&,
                       int delta) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
};

// Enforces the limit on each CSI driver's attached volumes in the node's CSINode.
class NodeVolumeLimits final : public VolumePlugin {
 public:
  using VolumePlugin::VolumePlugin;
  std::string_view name() const override { return "NodeVolumeLimits"; }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::pod_deleted | cluster_event::storage;
  }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
};

// Zone and region labels of volumes.
class VolumeZone final : public VolumePlugin {
 public:
  using VolumePlugin::VolumePlugin;
  std::string_view name() const override { return "VolumeZone"; }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_labels | cluster_event::storage;
  }
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
};

}  // namespace skiff::scheduler::plugins
