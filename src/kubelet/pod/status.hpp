// Computes a pod's API status. Pure functions.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "pod/plan.hpp"

namespace skiff::kubelet {

// A container's waiting reason, as determined by the kubelet.
struct Waiting {
  std::string reason;  // ErrImagePull, CrashLoopBackOff, CreateContainerConfigError, ...
  std::string message;
};

// An in-place resize that is not done yet (KEP-1287).
struct ResizeStatus {
  std::string pending_reason;  // Deferred, Infeasible; "": the pod has what it asks for
  std::string pending_message;
  bool in_progress = false;
  std::string error;  // why the resize is failing
};

struct StatusInput {
  Observed observed;
  std::map<std::string, runtime::ContainerStatus> previous;  // the instance before the newest
  std::map<std::string, Waiting> waiting;
  std::map<std::string, int> restarts;
  std::map<std::string, std::string> termination_messages;  // by container id
  // By container: the resources it runs with, where they are not those of the spec yet.
  std::map<std::string, Value> resources;
  // Device health by container.
  std::map<std::string, Value> device_health;
  ResizeStatus resize;
  std::string host_ip, second_host_ip;  // the second: of the other family, or ""
  std::string pod_ip, second_pod_ip;
  WallTime now;
  std::string start_time;  // RFC 3339; "" to keep the pod's or take `now`
  // The pod is deleted or terminal and all its containers have stopped, so its phase is final.
  bool ended = false;
  // Set if the pod failed for an external reason: DeadlineExceeded, Evicted, ...
  std::string failed_reason;
  std::string failed_message;
  bool disrupted = false;  // terminated by the node; sets DisruptionTarget
};

// The complete status, as a strategic merge patch: conditions that others own (readiness gates) are
// not in it, and one that no longer holds is a `$patch: delete`. Conditions carry over
// lastTransitionTime from `pod`'s present status. `pod` has the resources it was given.
Value make_status(const Value& pod, const StatusInput& input);

inline constexpr const char* kContainerStatusLists[] = {
    "initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"};

// The up to two instances that a container's API status describes, newest first. One that was
// reported as running counts as killed at `now`.
std::vector<runtime::ContainerStatus> reported_instances(const Value& reported, WallTime now);

// For a pod of which the runtime has no record, as after a reboot. If `pod`'s status shows
// containers that ran and may not run again, returns its final status; otherwise null.
Value final_status_after_reboot(const Value& pod, WallTime now);

}  // namespace skiff::kubelet
