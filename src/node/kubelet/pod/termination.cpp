// The pod worker's steps for a pod that has ended or was deleted.
#include "pod/terminal_state.hpp"
#include "pod/worker.hpp"
#include "skiff/node/kubelet/pod_logs.hpp"

namespace skiff::kubelet {

Task<void> PodWorker::load_checkpoints() {
  PodLifecycle& lifecycle = pod_.lifecycle();
  Result<TerminalState> state =
      co_await ctx_.env.blocking->run([&root = ctx_.options.root_dir, uid = pod_->uid()] {
        return read_terminal_state(root, uid);
      });
  if (state) {
    lifecycle.restore(std::move(*state));
  } else if (state.error().code != Code::not_found) {
    pod_.log_warning("failed to read the terminal state of a pod", state.error());
  }
  const Value allocation = co_await containers_.restore();
  resize_.restore(allocation);
  if (lifecycle.terminal() || sandbox_.exists() || api::is_pod_terminal(*pod_)) co_return;
  // A pod that a reboot has ended must not go through admission, which could reject it.
  Observed observed = observe();
  observed.sandbox_existed = true;
  if (!plan(*pod_, observed).finished) co_return;
  co_await containers_.read_termination_messages();
  lifecycle.end_termination(status(true));
}

Task<void> PodWorker::save_terminal_state(CheckpointSync sync) {
  const Result<void> written = co_await ctx_.env.blocking->run(
      [&root = ctx_.options.root_dir, uid = pod_->uid(), state = pod_.lifecycle().checkpoint(),
       sync] { return write_terminal_state(root, uid, state, sync); });
  // The pod is stopped regardless: it may have been evicted because the disk is full.
  if (!written) pod_.log_warning("failed to write the terminal state of a pod", written.error());
}

// A sync commits the file system's journal, with all the directories of a short-lived pod, which
// would otherwise be deleted before they reach the disk. It is needless if the API stores the final
// status promptly. The clean-up waits for either, which a pod with devices cannot afford.
bool PodWorker::may_report_before_sync() const {
  const std::string uid = pod_->uid();
  return pod_.lifecycle().active() && !has_running_containers() && !is_static_uid(uid) &&
         !ctx_.claims.has_prepared_claims(uid) && !ctx_.devices.pods().contains(uid);
}

Task<TimePoint> PodWorker::sync_terminating() {
  constexpr Duration kMaxUnsynced = 1s;
  PodLifecycle& lifecycle = pod_.lifecycle();
  if (may_report_before_sync()) checkpoint_sync_at_ = ctx_.env.clock->now() + kMaxUnsynced;
  if (!lifecycle.terminal()) {
    lifecycle.begin_termination();
    // Saved first: the exit codes of the containers stopped here must not cause a restart.
    if (has_running_containers()) {
      publish_status();
      co_await save_terminal_state();
    }
  }
  co_await stopper_.stop_all();
  co_await containers_.read_termination_messages();
  if (lifecycle.state() == State::terminating) {
    lifecycle.end_termination(status(true));
    co_await save_terminal_state(checkpoint_sync_at_ ? CheckpointSync::later : CheckpointSync::now);
  }
  if (checkpoint_sync_at_ && ctx_.env.clock->now() >= *checkpoint_sync_at_) {
    co_await save_terminal_state();
    checkpoint_sync_at_.reset();
  }
  // Its devices and its capacity can be reallocated as soon as the pod is terminal in the API.
  if (!co_await unprepare_claims()) co_return ctx_.env.clock->now() + 2s;
  ctx_.allocations.release(pod_->uid());
  if (!pod_.removed()) ctx_.statuses.set(pod_.ptr(), *lifecycle.final_status());
  if (checkpoint_sync_at_) co_return *checkpoint_sync_at_;
  co_return co_await sync_clean_up();
}

Task<bool> PodWorker::unprepare_claims() {
  const std::string uid = pod_->uid();
  const Result<void> done = co_await ctx_.claims.unprepare(uid);
  if (!done) pod_.log_warning("failed to release devices", done.error());
  co_return done.has_value();
}

Task<TimePoint> PodWorker::sync_clean_up() {
  if (!cleaned_up_) cleaned_up_ = co_await clean_up();
  const std::optional<PodFailure>& failure = pod_.lifecycle().failure();
  if (failure && failure->reason == "Evicted") discard_containers();
  if (remains_ == Remains::discarding) {
    co_await sandbox_.remove_with_containers();
    co_await ctx_.env.blocking->run([&root = ctx_.options.root_dir, uid = pod_->uid()] {
      remove_pod_logs(root, [&](const std::string& other) { return other == uid; });
    });
    remains_ = Remains::discarded;
  }
  co_return cleaned_up_ ? TimePoint::max() : ctx_.env.clock->now() + 10s;
}

// The status in the API has all that the runtime knows about the containers. A static pod's status
// is not stored.
Task<TimePoint> PodWorker::sync_finish() {
  const std::string uid = pod_->uid();
  const TimePoint retry = co_await sync_clean_up();
  if (!cleaned_up_ || is_static_uid(uid)) co_return retry;
  if (!co_await sandbox_.remove_with_containers()) co_return ctx_.env.clock->now() + 10s;
  ctx_.puller.forget(uid);
  ctx_.statuses.forget_written(uid);
  finished_ = remains_ != Remains::discarding;  // which has requested another sync
  co_return TimePoint::max();
}

Task<bool> PodWorker::clean_up() {
  co_await volumes_.stop_refresh();
  const bool stopped = co_await sandbox_.stop();
  if (has_running_containers()) co_return false;  // its volumes are still in use
  Result<void> kept;
  if (pod_.removed())
    kept = co_await ctx_.volumes.lost_pods().keep_data_if_lost(pod_->uid(), pod_.ptr());
  if (!kept)
    log::warn("kubelet", "failed to clean up a pod",
              {{"uid", pod_->uid()}, {"error", kept.error()}});
  const bool unmounted = kept && co_await volumes_.tear_down();
  const bool unprepared = co_await unprepare_claims();
  if (!stopped || !unmounted || !unprepared) co_return false;
  ctx_.devices.release(pod_->uid());
  co_return true;
}

Task<void> PodWorker::remove_from_node() {
  Clock& clock = *ctx_.env.clock;
  const std::string uid = pod_->uid();
  if (has_running_containers()) {
    // The pod may have been deleted while no kubelet ran, and its hooks need its address.
    co_await sandbox_.restore();
    co_await containers_.read_termination_messages();
    update_probes();
    publish_status();
  }
  co_await stopper_.stop_all();
  ctx_.allocations.release(uid);
  co_await containers_.read_termination_messages();
  std::optional<StatusPatch> final_status;
  // An already terminal pod keeps its status, even while finalizers hold it: there are no
  // containers left to compute it from.
  if (!pod_.removed() && (sandbox_.exists() || !api::is_pod_terminal(*pod_))) {
    final_status = pod_.lifecycle().final_status();
    if (!final_status) final_status = status(true);
  }
  // Wait until CSI volumes are unmounted, so that no other pod gets them earlier.
  const TimePoint give_up = clock.now() + 1min;
  while (!co_await clean_up()) {
    const bool has_claims = ctx_.claims.has_prepared_claims(uid);
    if (clock.now() >= give_up && !has_claims && !ctx_.volumes.has_csi_volumes(uid)) break;
    co_await clock.sleep_for(1s);
  }
  co_await sandbox_.remove_with_containers();  // the kubelet retries after the worker has ended
  co_await ctx_.env.blocking->run([&root = ctx_.options.root_dir, uid] {
    remove_pod_logs(root, [&](const std::string& other) { return other == uid; });
    (void)remove_terminal_state(root, uid);  // the kubelet retries after the worker has ended
  });
  ctx_.puller.forget(uid);
  while (!pod_.removed()) {
    const Result<void> done = co_await ctx_.statuses.finish(pod_.ptr(), final_status);
    if (done) break;
    pod_.log_warning("failed to delete pod from the API server", done.error());
    co_await clock.sleep_for(1s);
  }
  ctx_.statuses.forget(uid);
}

}  // namespace skiff::kubelet
