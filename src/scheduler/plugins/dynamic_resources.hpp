// The DynamicResources plugin: schedules pods where their ResourceClaims are, or can be, allocated
// (KEP-4381).
#pragma once

#include "devices/attempt.hpp"
#include "skiff/scheduler/plugin.hpp"

namespace skiff::scheduler::plugins {

class DynamicResources final : public GatePlugin,
                               public FilterPlugin,
                               public ScorePlugin,
                               public BindPlugin {
 public:
  // Returns DynamicResourcesArgs.bindingTimeout (default 10 minutes). filterTimeout is ignored,
  // because the search has its own limits.
  static Result<Duration> wait_timeout(const api::Value& args);

  explicit DynamicResources(Devices& devices) : devices_(devices) {}
  std::string_view name() const override { return "DynamicResources"; }
  bool skips(const CycleState& state, const PodInfo&) const override { return !state.has(slot_); }
  Changes retry_on() const override {
    return change::node_added | change::node_labels | change::node_resources | change::devices;
  }
  std::string holds(const PodInfo&) const override;
  void prepare(CycleState&, const PodInfo&, const Snapshot&) const override;
  Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::string advice(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const override;
  void normalize(const CycleState&, const PodInfo&, const std::vector<const NodeInfo*>&,
                 std::vector<std::int64_t>&) const override;
  bool is_interested(const PodInfo& pod) const override { return devices_.concerns(pod); }
  void reserved(const PodInfo&, const std::string& node) override;
  Task<Result<bool>> bind(PodInfoPtr, std::string node) override;
  void finished(const PodInfo&, const std::string& node, bool bound) override;

 private:
  struct State final : PluginState {
    std::shared_ptr<DeviceAttempt> attempt;
  };

  Devices& devices_;
  // reserved() follows the filters at once.
  mutable std::shared_ptr<DeviceAttempt> last_;
};

}  // namespace skiff::scheduler::plugins
