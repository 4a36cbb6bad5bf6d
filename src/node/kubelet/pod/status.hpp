// Computes a pod's API status. Pure functions.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "pod/plan.hpp"
#include "spec/resources.hpp"

namespace skiff::kubelet {

// A pod's complete status, as a strategic merge patch: conditions that others own (readiness gates)
// are not in it, one that no longer holds is a `$patch: delete`, and a null removes its field.
using StatusPatch = api::Document<corev1::PodStatus>;

// A container's waiting reason, as determined by the kubelet.
struct Waiting {
  std::string reason;  // ErrImagePull, CrashLoopBackOff, CreateContainerConfigError, ...
  std::string message;
};

// Why the kubelet fails a pod, whatever the state of its containers.
struct PodFailure {
  std::string reason;  // Evicted, DeadlineExceeded, OutOfcpu, ...; not empty
  std::string message;
  bool disrupted = false;  // terminated by the node; sets DisruptionTarget
};

// An in-place resize that is not done yet (KEP-1287).
struct ResizeStatus {
  std::string pending_message;  // why it is deferred; "" if the desired resources are allocated
  std::optional<std::int64_t> in_progress;  // the generation that is being actuated
  std::string error;                        // why the resize is failing
};

// The maps are by container name, unless noted.
struct StatusInput {
  Observed observed;
  std::map<std::string, runtime::ContainerStatus> previous;  // the instance before the observed one
  std::map<std::string, Waiting> waiting;
  std::map<std::string, int> restarts;
  std::map<std::string, std::string> termination_messages;  // by container ID
  // What the cgroups have, for the pod as total_requirements(). The spec applies to what is absent.
  PodRequirements actuated;
  std::map<std::string, api::Document<api::ListView<corev1::ResourceStatus>>> device_health;
  ResizeStatus resize;
  std::string host_ip, second_host_ip;  // the second: of the other family, or ""
  std::string pod_ip, second_pod_ip;
  std::string default_registry;
  WallTime now;
  // When this kubelet admitted the pod; empty if it has not. The pod's own startTime comes first.
  std::optional<WallTime> admitted_at;
  // The pod is deleted or terminal and all its containers have stopped, so its phase is final.
  bool ended = false;
  std::optional<PodFailure> failure;
};

// `pod` has its allocated resources. Its current status provides the startTime, and the
// lastTransitionTime of unchanged conditions.
StatusPatch make_status(corev1::Pod pod, const StatusInput& input);

// The status.resources of a pod: what its cgroup is set to, which includes its overhead.
Requirements total_requirements(corev1::Pod pod);

// The up to two instances that a container's API status describes, newest first. One that was
// reported as running counts as killed at `now`.
std::vector<runtime::ContainerStatus> reported_instances(corev1::ContainerStatus reported,
                                                         WallTime now);

}  // namespace skiff::kubelet
