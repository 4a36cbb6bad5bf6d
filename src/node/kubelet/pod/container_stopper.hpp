// Stops a pod's containers: the preStop hook, the stop signal, and SIGKILL after the grace period.
// Failures are logged and reported as Events, and leave the container running. Those of a CRI
// runtime are retried until it has stopped. Use on the node's strand.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "pod/sandbox.hpp"
#include "prober/prober.hpp"

namespace skiff::kubelet {

// Signals the containers in sandboxes whose pods are gone, and waits briefly for them to exit.
Task<void> stop_orphans(const Context* ctx, TaskGroup* tasks, std::vector<std::string> sandboxes);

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
  // Stops all containers within the pod's grace period. All hooks start at once. Sidecars get their
  // signals after the other containers have exited, in reverse order (KEP-753).
  Task<void> stop_all();
  // Stops the instance `id` of a container. Without a grace period, its hook does not run.
  Task<void> stop_one(std::string name, std::string id, Duration grace);

 private:
  struct Target {
    std::string name, id;
    // 0 for a regular container. A sidecar's counts up from 1, and its signal waits for the turns 0
    // and `turn - 1`. Nothing waits for a negative one.
    int turn = 0;
  };
  using Turns = std::shared_ptr<std::multiset<int>>;  // of the targets that have not stopped

  // A deletion or an eviction of the pod may shorten `grace` meanwhile.
  Task<void> stop_together(std::vector<Target> targets, Duration grace);
  // Runs stop() until it does not throw, then removes the target's turn.
  Task<void> take_turn(Target target, Duration grace, Turns turns);
  Task<void> wait_for_turn(int turn, Turns turns);
  // With null `turns`, it skips the hook and sends the signal at once.
  Task<void> stop(Target target, Duration grace, Turns turns);
  enum class Hook : std::uint8_t { due, running, done };
  Task<void> run_pre_stop(Target target, Duration timeout, std::shared_ptr<Hook> state);
  Task<void> wait_for_hook(std::shared_ptr<Hook> state);

  ManagedPod& pod_;
  const Context& ctx_;
  const PodSandbox& sandbox_;
  ContainerRecords& containers_;
  Prober& prober_;
};

}  // namespace skiff::kubelet
