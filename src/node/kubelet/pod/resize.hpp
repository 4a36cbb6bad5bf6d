// In-place pod resize (KEP-1287). Resources are first desired (in the spec), then allocated (in the
// AllocationManager), and then actuated (in the cgroups). The rest of the worker sees the pod with
// its allocated resources. Use on the node's strand.
#pragma once

#include <string>
#include <vector>

#include "pod/container_stopper.hpp"
#include "spec/admission.hpp"

namespace skiff::kubelet {

class PodResize {
 public:
  PodResize(ManagedPod& pod, const PodSandbox& sandbox, const ContainerRecords& containers,
            ContainerStopper& stopper)
      : pod_(pod),
        ctx_(pod.context()),
        sandbox_(sandbox),
        containers_(containers),
        stopper_(stopper),
        desired_(pod.ptr()) {}

  // Takes a new version of the pod from the API, and calls allocate().
  void update(PodPtr desired);
  // Reserves the resources of a pod that has passed admission. No resize is allocated before.
  void admit();
  // What a restarted kubelet needs to tell a resize from the allocation, which the status does not
  // show in full. Call restore() before admit(); it ignores a null.
  ContainerRecords::Allocation checkpoint() const;
  void restore(const Value& checkpoint);
  // Allocates the desired resources if they fit; otherwise the resize is pending. Either way it
  // replaces the ManagedPod's pod.
  void allocate();
  // Updates the cgroups to the allocation. Containers that need a restart are stopped, and the next
  // sync starts them. Returns when to retry, or TimePoint::max(). A resize must be in progress.
  Task<TimePoint> actuate(Observed observed);
  // Records that the container's cgroup has the resources of `container`.
  void set_actuated(corev1::Container container);

  const ResizeStatus& status() const noexcept { return status_; }
  const PodRequirements& actuated() const noexcept { return actuated_; }
  // What the node lacked at the last allocate(); empty unless a resize is pending.
  const Shortfall& missing() const noexcept { return missing_; }

 private:
  // Continues a resize of an earlier kubelet, from the resources that the status shows.
  void resume(std::int64_t generation);
  Task<Result<bool>> apply(Observed observed);  // false if a container has to wait
  Task<Result<void>> check_memory_in_use(std::vector<std::string> names);
  Task<Result<void>> update_cgroups(runtime::Resources pod_limits, std::vector<std::string> names);
  void record_event(corev1::Pod pod, std::int64_t generation, const char* reason,
                    const std::string& what, const std::string& error = "") const;

  ManagedPod& pod_;
  const Context& ctx_;
  const PodSandbox& sandbox_;
  const ContainerRecords& containers_;
  ContainerStopper& stopper_;
  PodPtr desired_;
  bool admitted_ = false;                     // also after the pod has failed or ended
  std::optional<PodRequirements> allocated_;  // empty before the first allocate()
  PodRequirements actuated_;
  ResizeStatus status_;
  Shortfall missing_;
};

}  // namespace skiff::kubelet
