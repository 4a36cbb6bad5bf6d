// Sets up a pod's volumes and keeps them up to date. The refresh is a task of its own, because the
// sync loop can be blocked for hours by an image pull, a lifecycle hook or a grace period. Use on
// the node's strand.
#pragma once

#include "pod/sandbox.hpp"

namespace skiff::kubelet {

class PodVolumes {
 public:
  PodVolumes(ManagedPod& pod, const PodSandbox& sandbox)
      : pod_(pod), ctx_(pod.context()), sandbox_(sandbox), refresh_changed_(ctx_.env.executor) {}

  // Sets up the volumes and starts the refresh, unless it runs already. Failures are reported as
  // Events, those with Code::unavailable only if `report_unavailable` is set. Exceeding the node's
  // attach limit fails the pod.
  Task<Result<void>> mount(bool report_unavailable);
  // The same for an adopted pod. The refresh starts regardless, and reports and retries a failure.
  Task<void> restore();
  Task<void> stop_refresh();
  // Requires that the refresh and all containers have stopped. Returns false after a failure.
  Task<bool> tear_down();

 private:
  enum class Refresh : std::uint8_t { stopped, running, stopping };

  Task<Result<void>> set_up();
  // Fails with canceled if the pod ends first.
  Task<Result<void>> set_up_unless_ending();
  Task<void> wait_abandoned();
  void start_refresh();
  Task<void> run_refresh();
  Task<void> refresh_loop();
  Task<void> wait_while(Refresh state);
  Task<void> wait_for_clock_jump();

  ManagedPod& pod_;
  const Context& ctx_;
  const PodSandbox& sandbox_;
  Refresh refresh_ = Refresh::stopped;
  bool reported_polling_ = false;
  Signal refresh_changed_;
};

}  // namespace skiff::kubelet
