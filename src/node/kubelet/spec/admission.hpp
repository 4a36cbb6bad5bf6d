// Kubelet pod admission: a pod that this node cannot run fails immediately with a reason, however
// it was scheduled.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "spec/resources.hpp"

namespace skiff::kubelet {

struct Rejection {
  std::string reason;  // SysctlForbidden, PodOSNotSupported, ... : the pod's status.reason
  std::string message;
};

// Checks the pod's OS, sysctls and AppArmor profiles. Reads whether the kernel has AppArmor.
// `supplemental_groups_policy` is as in runtime::RuntimeInfo, and `unsafe_sysctls` as in Options.
std::optional<Rejection> check_admission(corev1::Pod pod, bool supplemental_groups_policy,
                                         const std::vector<std::string>& unsafe_sysctls);

// Whether the pod has a nodeSelector or a required node affinity.
bool has_node_constraints(corev1::Pod pod);
// A pod that sets nodeName bypasses the scheduler, so the kubelet checks these as well.
std::optional<Rejection> check_node_affinity(corev1::Pod pod, corev1::Node node);
// As upstream, only taints with the effect NoExecute count.
std::optional<Rejection> check_taints(corev1::Pod pod, corev1::Node node);

// Rejects non-critical pods under node pressure. Under memory pressure alone, it rejects only
// BestEffort pods that do not tolerate it.
std::optional<Rejection> check_under_pressure(corev1::Pod pod,
                                              const std::set<std::string>& pressures);

// Returns the container's AppArmor profile for sys::apparmor_profile, or "" if none is requested.
std::string apparmor_of(corev1::Pod pod, corev1::Container container);

// "kernel/shm_rmid_forced" and "kernel.shm_rmid_forced" name the same sysctl (sysctl.d(5)): the
// first separator decides how the others are read. The result has dots between its parts.
std::string sysctl_name(std::string name);

// Chooses the pods that a node stops in order to admit a critical pod. Pure functions.

// Positive amounts by resource, as in ResourceAmounts::of().
using Shortfall = std::map<std::string, std::int64_t>;

// What is still missing once `pods` have ended.
Shortfall shortfall_without(Shortfall missing, const std::vector<PodPtr>& pods);

// A QoS class loses pods only for what the lower classes cannot free, and as few and as small ones
// as possible. Fails if all the `running` pods that `pod` may preempt would not suffice.
Result<std::vector<PodPtr>> choose_pods_to_preempt(corev1::Pod pod,
                                                   const std::vector<PodPtr>& running,
                                                   Shortfall missing);

}  // namespace skiff::kubelet
