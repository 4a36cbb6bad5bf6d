// The DynamicResources plugin: schedules pods where their ResourceClaims are, or can be, allocated
// (KEP-4381).
#pragma once

#include "devices/attempt.hpp"
#include "skiff/controlplane/scheduler/plugin.hpp"

namespace skiff::scheduler::plugins {

class DynamicResources final : public PreEnqueuePlugin,
                               public FilterPlugin,
                               public ScorePlugin,
                               public BindingCyclePlugin {
 public:
  explicit DynamicResources(Devices& devices) : devices_(devices) {}
  std::string_view name() const override { return "DynamicResources"; }
  bool should_skip(const CycleState& state, const PodInfo&) const override {
    return !state.contains(slot_);
  }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_labels |
           cluster_event::node_allocatable | cluster_event::devices;
  }
  Status pre_enqueue(const PodInfo&) const override;
  void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const override;
  std::string pre_filter_rejection(const CycleState&) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::string advice(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  void normalize_score(const CycleState&, const PodInfo&, const std::vector<const NodeInfo*>&,
                       std::vector<std::int64_t>&) const override;
  bool is_interested(const PodInfo& pod) const override { return devices_.needs_devices(pod); }
  void reserve(const PodInfo&, const std::string& node) override;
  Task<Result<void>> pre_bind(PodInfoPtr, std::string node) override;
  void post_bind(const PodInfo&, const std::string& node) override;
  void unreserve(const PodInfo&, const std::string& node) override;

 private:
  struct State final : StateData {
    std::shared_ptr<DeviceAttempt> attempt;
  };

  Devices& devices_;
  // The attempt of the last pre_filter(), for reserve(), which has no CycleState.
  mutable std::shared_ptr<DeviceAttempt> last_attempt_;
};

}  // namespace skiff::scheduler::plugins
