// Scheduler plugins for the constraints of PVCs and volumes.
#pragma once

#include "plugins/storage.hpp"
#include "skiff/scheduler/plugin.hpp"

namespace skiff::scheduler::plugins {

// Filters nodes by where volumes exist or can be provisioned.
class VolumeBinding final : public FilterPlugin {
 public:
  explicit VolumeBinding(const Storage& storage) : storage_(storage) {}
  std::string_view name() const override { return "VolumeBinding"; }
  bool skips(const CycleState& state, const PodInfo&) const override { return !state.has(slot_); }
  Changes retry_on() const override {
    return change::node_added | change::node_labels | change::storage;
  }
  void prepare(CycleState&, const PodInfo&, const Snapshot&) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;

 private:
  const Storage& storage_;
};

// Volumes that only one pod can have at a time: claims of ReadWriteOncePod, and disks that two pods
// cannot share on a node.
class VolumeRestrictions final : public FilterPlugin {
 public:
  explicit VolumeRestrictions(const Storage& storage) : storage_(storage) {}
  std::string_view name() const override { return "VolumeRestrictions"; }
  bool skips(const CycleState& state, const PodInfo&) const override { return !state.has(slot_); }
  Changes retry_on() const override {
    return change::node_added | change::pod_deleted | change::storage;
  }
  void prepare(CycleState&, const PodInfo&, const Snapshot&) const override;
  void moved(CycleState&, const PodInfo&, const PodInfo&, const NodeInfo&, int) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;

 private:
  const Storage& storage_;
};

// How many volumes of a CSI driver a node can attach, as its CSINode says.
class NodeVolumeLimits final : public FilterPlugin {
 public:
  explicit NodeVolumeLimits(const Storage& storage) : storage_(storage) {}
  std::string_view name() const override { return "NodeVolumeLimits"; }
  bool skips(const CycleState& state, const PodInfo&) const override { return !state.has(slot_); }
  Changes retry_on() const override {
    return change::node_added | change::pod_deleted | change::storage;
  }
  void prepare(CycleState&, const PodInfo&, const Snapshot&) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;

 private:
  const Storage& storage_;
};

// Zone and region labels of volumes.
class VolumeZone final : public FilterPlugin {
 public:
  explicit VolumeZone(const Storage& storage) : storage_(storage) {}
  std::string_view name() const override { return "VolumeZone"; }
  bool skips(const CycleState& state, const PodInfo&) const override { return !state.has(slot_); }
  Changes retry_on() const override {
    return change::node_added | change::node_labels | change::storage;
  }
  void prepare(CycleState&, const PodInfo&, const Snapshot&) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;

 private:
  const Storage& storage_;
};

}  // namespace skiff::scheduler::plugins
