// The pod worker: one coroutine that manages a pod on this node. Each sync observes the runtime,
// computes the next actions with plan(), has the worker's parts carry them out, and reports the
// status. Use on the node's strand.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "pod/container_starter.hpp"
#include "pod/pod_volumes.hpp"
#include "spec/admission.hpp"

namespace skiff::kubelet {

class PodWorker {
 public:
  // `context` must outlive the worker.
  PodWorker(const Context& context, PodPtr pod);

  // Takes over a sandbox, with its containers, that an earlier kubelet left. Call before run().
  void adopt(const runtime::SandboxStatus& sandbox,
             const std::vector<runtime::ContainerStatus>& containers);
  // Returns when nothing of the pod is left on the node, or when it is finished(). If it is
  // cancelled, containers keep running.
  Task<void> run();
  // Whether the pod was terminal in the API, and has only its logs and its terminal state left on
  // the node. The worker then ignores updates, and the pod's deletion needs a new one. Never true
  // of a static pod.
  bool finished() const noexcept { return finished_; }
  // Whether update() has reported the pod's removal from the API.
  bool removed() const noexcept { return pod_.removed(); }

  // Takes the newest version of the pod; null if it was removed from the API.
  void update(PodPtr pod);
  // Something that the pod depends on changed: a container exited, a ConfigMap was updated, ...
  void request_sync() { pod_.notify_changed(); }
  // Writes the pod's checkpoints again, unless the API server has its final status.
  void rewrite_checkpoints() {
    checkpoints_lost_ = true;
    request_sync();
  }
  // Retries a deferred resize after resources were freed on the node.
  void try_resize();
  // Evicts the pod to relieve node pressure.
  void evict(std::string message, Duration grace = Duration(0));
  // Fails an active pod. Its containers get `grace`, or the pod's own period if that is shorter.
  void fail(PodFailure failure, Duration grace);
  // If the pod has ended, removes its containers and logs to free disk space.
  void discard_containers();
  // Whether it has neither ended nor been failed or suspended. It may be under deletion.
  bool active() const;
  // Whether fail(), suspend() or discard_containers() has yet to free the pod's resources.
  bool releasing() const;
  // Stops the containers gracefully for a host shutdown and starts no more. Their exits are not
  // reported, so the pod continues after the boot as it does after a power failure.
  void suspend(Duration grace);

  // The pod with its allocated resources.
  PodPtr pod() const { return pod_.ptr(); }
  // Returns true if any container is running.
  bool has_running_containers() const { return containers_.any_running(); }
  // The sandbox's ID, or "".
  const std::string& sandbox() const noexcept { return sandbox_.id(); }
  // The newest instance of a container.
  std::optional<runtime::ContainerStatus> instance(const std::string& container) const {
    return containers_.newest(container);
  }
  // The instance whose log is served: the newest, or with `previous` the one in lastState.
  std::optional<runtime::ContainerStatus> logged_instance(const std::string& container,
                                                          bool previous) const;
  const Prober& prober() const noexcept { return prober_; }
  void warn(std::string_view reason, std::string message) {
    pod_.event("Warning", reason, std::move(message));
  }

 private:
  using State = PodLifecycle::State;

  // The sync loop (worker.cpp). Functions that return a time return that of the next sync, which
  // request_sync() may advance.
  Task<void> manage();
  Task<TimePoint> sync();
  Observed observe() const;
  Task<TimePoint> act(Actions actions);
  Task<Result<void>> create_sandbox();
  Task<void> restart_all();
  void update_probes();
  TimePoint active_deadline() const;
  // Whether the end of a pod whose containers have finished has to wait for reachable_until_.
  bool stays_reachable();
  // Whether the status must be written before the containers `names` are started.
  bool must_report_before(const std::vector<std::string>& names) const;
  Task<void> report_slow_start();  // never returns
  StatusPatch status(bool ended) const;
  // Reports a pod that has not ended, and so never a terminal phase.
  void publish_status();
  // A sync and a status visit all containers, and each container causes some of them. So a pod with
  // many containers collects their changes for this long.
  Duration batch_period() const;
  // Calls publish_status(), once in each batch_period().
  void report_progress();
  // Calls it after that period, and after reading the termination messages.
  void publish_status_soon();
  Task<void> publish_status_after(Duration delay);

  // Admission (pod_admission.cpp).
  // Fails only if the decision has to wait. Otherwise the pod is running or failing afterwards.
  Task<Result<void>> admit();
  Task<void> wait_for_older_pods();
  // Reserves the pod's host ports. `node` may be null. Adds the pods to wait for to `preempted`.
  std::optional<Rejection> check_new_pod(const Ptr<corev1::Node>& node, PodWorkers& preempted);
  std::optional<Rejection> preempt(Shortfall missing, PodWorkers& preempted);

  // Termination (termination.cpp).
  Task<void> load_checkpoints();
  Task<void> save_terminal_state(CheckpointSync sync = CheckpointSync::now);
  bool may_report_before_sync() const;
  // The sync of a pod that may not run again, but still exists.
  Task<TimePoint> sync_terminating();
  // Stops a deleted pod, removes all that it has on the node, and then removes it from the API.
  Task<void> remove_from_node();
  // Frees everything but the containers' records and logs. Returns false if anything is left.
  Task<bool> clean_up();
  // Calls clean_up() unless it has succeeded before. Returns when to retry.
  Task<TimePoint> sync_clean_up();
  // The same for a pod that is terminal in the API, which then becomes finished().
  Task<TimePoint> sync_finish();
  Task<bool> unprepare_claims();

  const Context& ctx_;
  ManagedPod pod_;
  Prober prober_;
  ContainerRecords containers_{pod_, [this] { return status(false); },
                               [this] { return resize_.checkpoint(); }};
  PodSandbox sandbox_{pod_};
  PodVolumes volumes_{pod_, sandbox_};
  ContainerStopper stopper_{pod_, sandbox_, containers_, prober_};
  PodResize resize_{pod_, sandbox_, containers_, stopper_};
  ContainerStarter starter_{pod_, sandbox_, containers_, stopper_, resize_};
  Signal admission_decided_{ctx_.env.executor};
  std::optional<WallTime> admitted_at_;
  // Containers that the next sync starts without waiting for a sidecar that this one has killed.
  std::vector<std::string> due_before_kill_;
  int sandbox_failures_ = 0;  // consecutive
  TimePoint sandbox_not_before_ = TimePoint::min();
  std::optional<TimePoint> first_seen_;  // until the pod is running, for its start duration
  std::optional<TimePoint> reachable_until_;
  // When to sync the terminal state, unless the API has stored the final status by then.
  std::optional<TimePoint> checkpoint_sync_at_;
  // Not a State: a pod that another client made terminal in the API is cleaned up in any state.
  bool cleaned_up_ = false;
  bool finished_ = false;
  bool checkpoints_lost_ = false;
  bool status_due_ = false;  // publish_status_after() is waiting
  enum class Remains : std::uint8_t { kept, discarding, discarded };
  Remains remains_ = Remains::kept;  // the containers and logs, after the pod has ended
};

// Waits until none of `workers` is releasing(), but at most for `limit`.
Task<void> wait_released(Clock* clock, PodWorkers workers, Duration limit);

}  // namespace skiff::kubelet
