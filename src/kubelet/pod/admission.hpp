// Kubelet pod admission: a pod that this node cannot run fails immediately with a reason, however
// it was scheduled.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "pod/pod.hpp"

namespace skiff::kubelet {

struct Rejection {
  std::string reason;  // SysctlForbidden, PodOSNotSupported, ... : the pod's status.reason
  std::string message;
};

// Pure but for one look at whether this kernel has AppArmor.
std::optional<Rejection> check_admission(const Value& pod);

// Whether the pod has a nodeSelector or a required node affinity.
bool has_node_constraints(const Value& pod);
// A pod that sets nodeName bypasses the scheduler, so the kubelet checks these as well.
std::optional<Rejection> check_node_affinity(const Value& pod, const api::Object& node);

// Rejects non-critical pods under node pressure. Under memory pressure alone, it rejects only
// BestEffort pods that do not tolerate it.
std::optional<Rejection> check_under_pressure(const Value& pod,
                                              const std::set<std::string>& pressures);

// Returns the container's AppArmor profile for sys::apparmor_profile, or "" if none is requested.
std::string apparmor_of(const Value& pod, const Value& container);

// "kernel/shm_rmid_forced" and "kernel.shm_rmid_forced" are one (sysctl.d(5)): the first separator
// decides how the others are read. The result has dots between its parts.
std::string sysctl_name(std::string name);

}  // namespace skiff::kubelet
