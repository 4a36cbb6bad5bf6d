// Stops a pod's containers: the preStop hook, the stop signal, and SIGKILL after the grace period.
// Failures are logged and reported as Events, and leave the container running. Those of a CRI
// runtime are retried until it has stopped. Use on the event loop.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "pod/sandbox.hpp"
#include "prober/prober.hpp"

namespace skiff::kubelet {

class ContainerStopper {
 public:
  ContainerStopper(ManagedPod& pod, const PodSandbox& sandbox, ContainerRecords& containers,
                   Prober& prober)
      : pod_(pod),
        ctx_(pod.context()),
        sandbox_(sandbox),
        containers_(containers),
        prober_(prober) {}

  // Stops containers of a pod that keeps running, one after the other.
  Task<void> kill(std::vector<Kill> kills);
  // Stops all containers at once, and then the sidecars in reverse order (KEP-753), within the
  // pod's grace period. A second deletion may shorten it meanwhile.
  Task<void> stop_all();
  // Stops the instance `id` of a container, without its preStop hook.
  Task<void> stop_without_hook(std::string name, std::string id, Duration grace);

 private:
  Task<void> stop(std::string name, std::string id, Duration grace, bool with_hook = true);
  // Runs stop() until it does not throw, then counts down `remaining` and wakes stop_all().
  Task<void> stop_and_count(std::string name, std::string id, Duration grace,
                            std::shared_ptr<int> remaining);
  std::ptrdiff_t count_ready() const;

  ManagedPod& pod_;
  const Context& ctx_;
  const PodSandbox& sandbox_;
  ContainerRecords& containers_;
  Prober& prober_;
};

}  // namespace skiff::kubelet
