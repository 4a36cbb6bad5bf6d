// Builds the scheduler's writes to pods. Pure functions.
#pragma once

#include "skiff/api/client/client.hpp"
#include "skiff/controlplane/scheduler/pod_info.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::scheduler {

client::Write binding_write(const PodInfo& pod, const std::string& node);

// Why a pod has no node yet.
struct NotScheduled {
  std::string message;
  std::string nominated_node;  // "" for none
  bool error = false;          // the reason is SchedulerError instead of Unschedulable
};
// Nullopt if the pod's status says so already.
std::optional<client::Write> not_scheduled_patch(const PodInfo& pod, const NotScheduled& why,
                                                 WallTime now);
// An empty `node` clears the nomination.
client::Write nomination_patch(const PodInfo& pod, const std::string& node);

// The writes that preempt a victim: first the condition, then the deletion.
client::Write disruption_target_patch(const PodInfo& pod, const std::string& scheduler,
                                      WallTime now);
client::Write delete_write(const PodInfo& pod);
bool was_preempted(const PodInfo& pod);

}  // namespace skiff::scheduler
