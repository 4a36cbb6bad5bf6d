// Builds the scheduler's writes to pods. Pure functions.
#pragma once

#include "skiff/base/clock.hpp"
#include "skiff/client/client.hpp"
#include "skiff/scheduler/pod_info.hpp"

namespace skiff::scheduler {

client::Write binding(const PodInfo& pod, const std::string& node);

// Marks the pod unschedulable and sets its nominated node ("" for none).
client::Write unschedulable(const PodInfo& pod, const std::string& message,
                            const std::string& nominated_node, WallTime now);
// Whether its status says so already.
bool marked_unschedulable(const PodInfo& pod, const std::string& message,
                          const std::string& nominated_node);
// Clears the pod's nominated node.
client::Write no_nomination(const PodInfo& pod);

// The writes that preempt a victim: first the condition, then the deletion.
client::Write disruption_target(const PodInfo& pod, const std::string& scheduler, WallTime now);
client::Write removal(const PodInfo& pod);
bool was_preempted(const PodInfo& pod);

}  // namespace skiff::scheduler
