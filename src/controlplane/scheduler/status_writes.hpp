// Builds the scheduler's writes to pods. Pure functions.
#pragma once

#include "skiff/api/client/client.hpp"
#include "skiff/controlplane/scheduler/pod_info.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::scheduler {

client::Write binding_write(const PodInfo& pod, const std::string& node);

// Marks the pod unschedulable and sets its nominated node ("" for none).
client::Write unschedulable_patch(const PodInfo& pod, const std::string& message,
                                  const std::string& nominated_node, WallTime now);
// Returns true if that patch would change nothing.
bool marked_unschedulable(const PodInfo& pod, const std::string& message,
                          const std::string& nominated_node);
// Clears the pod's nominated node.
client::Write clear_nomination_patch(const PodInfo& pod);

// The writes that preempt a victim: first the condition, then the deletion.
client::Write disruption_target_patch(const PodInfo& pod, const std::string& scheduler,
                                      WallTime now);
client::Write delete_write(const PodInfo& pod);
bool was_preempted(const PodInfo& pod);

}  // namespace skiff::scheduler
