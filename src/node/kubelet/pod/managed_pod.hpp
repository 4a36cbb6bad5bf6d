// What the parts of one pod worker share: the newest version of the pod, its lifecycle, the
// requests to stop it, and the means to wake each other. Use on the node's strand.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "pod/context.hpp"
#include "pod/sync_trigger.hpp"
#include "pod/terminal_state.hpp"

namespace skiff::kubelet {

// The state machine of a pod on this node. It does no I/O.
class PodLifecycle {
 public:
  // The state only advances, and may skip values.
  enum class State : std::uint8_t {
    awaiting_admission,
    running,      // admitted: containers are started and restarted
    failing,      // failure() is set, and the next sync terminates the pod
    terminating,  // no container may start again; the running ones are being stopped
    terminated,   // all containers have stopped, and final_status() is set
  };

  State state() const noexcept { return state_; }
  // Whether containers may still start.
  bool active() const noexcept { return state_ <= State::running; }
  // Whether the state is terminating or terminated.
  bool terminal() const noexcept { return state_ >= State::terminating; }
  const std::optional<PodFailure>& failure() const noexcept { return outcome_.failure; }
  const std::optional<StatusPatch>& final_status() const noexcept { return outcome_.status; }
  // What restore() needs after a restart of the kubelet.
  const TerminalState& checkpoint() const noexcept { return outcome_; }

  void admit() { advance(State::running); }
  // Ignored unless the pod is active, so the first failure is the one reported.
  void fail(PodFailure failure) {
    if (!active()) return;
    outcome_.failure = std::move(failure);
    advance(State::failing);
  }
  void begin_termination() { advance(State::terminating); }
  void end_termination(StatusPatch final_status) {
    outcome_.status = std::move(final_status);
    advance(State::terminated);
  }
  void restore(TerminalState checkpoint) {
    outcome_ = std::move(checkpoint);
    advance(outcome_.status ? State::terminated : State::terminating);
  }

 private:
  void advance(State to) { state_ = std::max(state_, to); }

  State state_ = State::awaiting_admission;
  TerminalState outcome_;
};

class ManagedPod {
 public:
  // `context` must outlive this object. `publish_status` computes the pod's status and queues it.
  ManagedPod(const Context& context, PodPtr pod, std::function<void()> publish_status)
      : ctx_(context),
        pod_(std::move(pod)),
        containers_(pod_->spec()),
        publish_status_(std::move(publish_status)),
        changed_(context.env.executor),
        sync_trigger_(context.env),
        refresh_trigger_(context.env),
        tasks_(context.env.executor) {}

  // The pod with its allocated resources. It may be replaced at any co_await, so a view that is
  // used across one must come from a copy of ptr().
  const PodPtr& ptr() const noexcept { return pod_; }
  corev1::Pod operator*() const { return *pod_; }
  api::Arrow<corev1::Pod> operator->() const { return {*pod_}; }
  // The regular, init or ephemeral container with this name, as a view into ptr(); check is_set().
  corev1::Container container(std::string_view name) const { return containers_[name]; }
  void replace(PodPtr pod) {
    pod_ = std::move(pod);
    containers_ = api::ContainersByName(pod_->spec());
  }

  const Context& context() const noexcept { return ctx_; }
  PodLifecycle& lifecycle() noexcept { return lifecycle_; }
  const PodLifecycle& lifecycle() const noexcept { return lifecycle_; }

  // The pod no longer exists in the API.
  void set_removed() { removed_ = true; }
  bool removed() const noexcept { return removed_; }
  // The host is shutting down; see PodWorker::suspend().
  void suspend(Duration grace) { suspend_grace_ = std::min(grace, grace_period()); }
  bool suspended() const noexcept { return suspend_grace_.has_value(); }
  // Fails the pod on behalf of the node, as for an eviction.
  void fail(PodFailure failure, Duration grace);
  // Whether the pod is deleted, removed or suspended, which ends the sync loop.
  bool stopping() const { return removed_ || pod_->deleting() || suspended(); }
  // Whether it is stopping or has failed, so that work towards starting containers is given up.
  bool ending() const { return stopping() || !lifecycle_.active(); }
  Task<void> wait_ending();
  // The time that containers get to exit; as upstream, at least a second for a deletion or an
  // eviction. A later request to stop the pod can shorten it.
  Duration grace_period() const;

  // Something that the pod depends on changed: requests a sync and a volume refresh, and ends
  // wait_changed().
  void notify_changed();
  Task<void> wait_changed();
  SyncTrigger& sync_trigger() noexcept { return sync_trigger_; }
  SyncTrigger& refresh_trigger() noexcept { return refresh_trigger_; }
  // Cancelled and joined when PodWorker::run() ends.
  TaskGroup& tasks() noexcept { return tasks_; }
  // Repeats `step`, with back-off, while it throws.
  Task<void> retry(std::function<Task<void>()> step) const;

  // For steps that take long, since a sync reports the status only at its end. A pod with many
  // containers reports it a little later.
  void publish_status() const { publish_status_(); }
  // Records an Event about the pod, or about one of its containers.
  void event(std::string_view type, std::string_view reason, std::string message,
             const std::string& container = "") const;
  void log_warning(std::string_view message, const Error& error) const;

 private:
  const Context& ctx_;
  PodPtr pod_;
  api::ContainersByName containers_;
  std::function<void()> publish_status_;
  PodLifecycle lifecycle_;
  bool removed_ = false;
  std::optional<Duration> suspend_grace_;
  std::optional<Duration> failure_grace_;
  Signal changed_;
  SyncTrigger sync_trigger_;
  SyncTrigger refresh_trigger_;
  TaskGroup tasks_;
};

}  // namespace skiff::kubelet
