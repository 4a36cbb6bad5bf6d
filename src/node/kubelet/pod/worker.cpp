#include "pod/worker.hpp"

#include "common/operation_metrics.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/supervisor.hpp"

namespace skiff::kubelet {
namespace {

void add_device_health(const Context& ctx, const PodPtr& pod, StatusInput& input) {
  std::map<std::string, Value> of_claims = ctx.claims.health(*pod);
  for (const auto container : pod->spec().containers()) {
    const auto claimed = of_claims.find(container.name());
    Value all = claimed != of_claims.end() ? std::move(claimed->second) : Value();
    const Value plugin_health = ctx.devices.health(pod->uid(), container.name());
    for (const Value& resource : plugin_health.items()) all.push_back(resource);
    if (!all.empty()) input.device_health.emplace(container.name(), std::move(all));
  }
}

PodFailure deadline_exceeded() {
  return {"DeadlineExceeded", "Pod was active on the node longer than the specified deadline"};
}

// What a pod's status says of its regular and init containers.
class ReportedStatuses {
 public:
  explicit ReportedStatuses(corev1::PodStatus status)
      : regular_(status.container_statuses()), init_(status.init_container_statuses()) {}

  // Not set if it describes another instance.
  corev1::ContainerStatus of(const std::string& name, const std::string& id) const {
    for (const auto status : {regular_[name], init_[name]}) {
      if (runtime_container_id(status.container_id()) == id) return status;
    }
    return api::absent<corev1::ContainerStatus>();
  }

 private:
  api::ByName<corev1::ContainerStatus> regular_, init_;
};

}  // namespace

PodWorker::PodWorker(const Context& context, PodPtr pod)
    : ctx_(context),
      pod_(context, std::move(pod), [this] { report_progress(); }),
      prober_(ctx_.env, ctx_.runtime, ctx_.probes, ctx_.events,
              ctx_.options.root_dir + "/pods/" + pod_->uid(), [this] {
                // The sync may be blocked by a pull, a hook or a grace period.
                if (has_running_containers()) report_progress();
                request_sync();
              }) {}

void PodWorker::adopt(const runtime::SandboxStatus& sandbox,
                      const std::vector<runtime::ContainerStatus>& containers) {
  sandbox_.adopt(sandbox);
  if (sandbox.state == runtime::SandboxState::ready) {
    // A new pod's worker can run before this one.
    resize_.update(pod_.ptr());
    ctx_.allocations.reserve_resources(pod_->uid(), requests_of(*pod_));
    ctx_.allocations.reserve_ports(pod_->uid(), *pod_);
    ctx_.volumes.adopt(*pod_);
  }
  for (const auto& c : containers)
    containers_.add(c.config.name, c.id, static_cast<int>(c.config.attempt));
}

void PodWorker::update(PodPtr pod) {
  if (pod) {
    resize_.update(std::move(pod));
  } else {
    pod_.set_removed();
    ctx_.allocations.release(pod_->uid());
  }
  request_sync();
}

void PodWorker::try_resize() {
  if (resize_.missing().empty() || pod_.stopping()) return;
  resize_.allocate();
  request_sync();
}

void PodWorker::evict(std::string message, Duration grace) {
  fail({"Evicted", std::move(message), true}, grace);
}

void PodWorker::fail(PodFailure failure, Duration grace) {
  if (!active()) return;
  // A shutdown has one Event, on the Node.
  if (!ctx_.rejects_for_shutdown) pod_.event("Warning", failure.reason, failure.message);
  pod_.fail(std::move(failure), grace);
  request_sync();
}

bool PodWorker::active() const {
  return pod_.lifecycle().active() && !pod_.removed() && !pod_.suspended() &&
         !api::is_pod_terminal(*pod_);
}

void PodWorker::discard_containers() {
  if (!cleaned_up_ || finished_ || !pod_.lifecycle().final_status() || remains_ != Remains::kept)
    return;
  remains_ = Remains::discarding;
  request_sync();
}

bool PodWorker::releasing() const {
  if (!active() && has_running_containers()) return true;
  return !pod_.stopping() &&
         (remains_ == Remains::discarding || (pod_.lifecycle().failure() && !cleaned_up_));
}

Task<void> wait_released(Clock* clock, PodWorkers workers, Duration limit) {
  const TimePoint start = clock->now();
  while (clock->now() - start < limit && std::ranges::any_of(workers, &PodWorker::releasing)) {
    co_await clock->sleep_for(100ms);
  }
}

void PodWorker::suspend(Duration grace) {
  pod_.suspend(grace);
  request_sync();
}

std::optional<runtime::ContainerStatus> PodWorker::logged_instance(const std::string& container,
                                                                   bool previous) const {
  auto newest = containers_.newest(container);
  if (!previous || !newest) return newest;
  // While a container waits for its restart, lastState describes the newest instance.
  const StatusPatch current = status(pod_.lifecycle().terminal());
  for (const auto list : container_status_lists(*current)) {
    const bool waiting = find_named(list, container).state().waiting().is_set();
    if (waiting && newest->state == runtime::ContainerState::exited) return newest;
  }
  return containers_.previous(container);
}

Task<void> PodWorker::run() {
  std::exception_ptr canceled;
  try {
    co_await manage();
  } catch (...) {
    canceled = std::current_exception();
  }
  // Disable cancellation: the tasks must be joined before their state is destroyed.
  co_await ignore_cancellation();
  co_await pod_.tasks().cancel_and_join();
  if (canceled) std::rethrow_exception(canceled);
}

Task<void> PodWorker::manage() {
  const Env& env = ctx_.env;
  const api::NamespacedName key = pod_->key();
  const std::string uid = pod_->uid();
  SyncTrigger& trigger = pod_.sync_trigger();
  if (!sandbox_.exists()) first_seen_ = env.clock->now();
  co_await pod_.retry([this] { return load_checkpoints(); });
  admission_decided_.notify_all();  // if they say that the pod has ended
  for (int failures = 0; !pod_.stopping();) {
    TimePoint next = TimePoint::max();
    try {
      const Activity activity("sync", key.ns, key.name, "v1/pods", uid);
      if (const char* cause = trigger.take_limit_cause()) {
        report_rate_limited(env, "kubelet", activity, cause);
      }
      const TimePoint start_time = env.clock->now();
      const bool creates = !sandbox_.exists();
      if (!activity.quarantined()) next = co_await sync();
      record_pod_sync(env, start_time, creates);
      failures = 0;
    } catch (...) {
      const Error error = contain_exception(env, "kubelet", key.to_string());
      pod_.event("Warning", "FailedSync", error.message);
      next = env.clock->now() + set_up_retry_delay(failures++);
    }
    if (finished_) co_return;
    if (const Duration pause = batch_period(); pause > 0s) co_await env.clock->sleep_for(pause);
    co_await trigger.wait(next);
  }
  if (pod_.suspended()) {
    co_await stopper_.stop_all();
    for (;;) co_await pod_.wait_changed();  // until the kubelet stops
  }
  const Activity activity("termination", key.ns, key.name, "v1/pods", uid);
  // After a forced deletion it cannot crash repeatedly: the next process finds only an orphan.
  while (activity.quarantined() && !pod_.removed()) co_await trigger.wait(TimePoint::max());
  co_await pod_.retry([this] { return remove_from_node(); });
}

Task<TimePoint> PodWorker::sync() {
  // A pod that is terminal in the API must not run again, regardless of the local state.
  if (api::is_pod_terminal(*pod_)) {
    ctx_.allocations.release(pod_->uid());
    if (has_running_containers()) {
      co_await stopper_.stop_all();
      co_await containers_.read_termination_messages();
      if (!pod_.removed()) ctx_.statuses.set(pod_.ptr(), status(true));
    }
    co_return co_await sync_finish();
  }
  PodLifecycle& lifecycle = pod_.lifecycle();
  if (lifecycle.state() == State::awaiting_admission) {
    if (const Result<void> decided = co_await admit(); !decided) {
      pod_.log_warning("failed to read the Node to admit a pod", decided.error());
      co_return ctx_.env.clock->now() + 5s;
    }
  }
  if (lifecycle.state() == State::running && !admitted_at_) admitted_at_ = ctx_.env.clock->wall();
  if (lifecycle.state() == State::running && active_deadline() <= ctx_.env.clock->now()) {
    lifecycle.fail(deadline_exceeded());
    pod_.event("Normal", lifecycle.failure()->reason, lifecycle.failure()->message);
  }
  if (std::exchange(checkpoints_lost_, false)) {
    containers_.save_again();
    if (lifecycle.terminal()) co_await save_terminal_state();
  }
  if (co_await sandbox_.restore()) {
    co_await volumes_.restore();
    co_await ctx_.volumes.lost_pods().record(pod());
  }
  co_await containers_.read_termination_messages();
  // A pod that has ended saves its final status next, which includes that of its containers.
  if (!lifecycle.terminal() && (has_running_containers() || !plan(*pod_, observe()).finished)) {
    co_await containers_.save();
  }
  update_probes();
  Actions actions = plan(*pod_, observe());
  if (actions.finished && stays_reachable()) {
    co_await containers_.save();
    co_return *reachable_until_;
  }
  if (actions.finished || !lifecycle.active()) co_return co_await sync_terminating();
  co_return co_await act(std::move(actions));
}

// Upstream's kubelet polls for exits, so a pod keeps its DNS name and answers pings for a second or
// two after its last container. The pods of a Job that wait for each other's names rely on that:
// without it, the first one to see all others can be gone before they try again.
bool PodWorker::stays_reachable() {
  constexpr Duration kDelay = 2s;
  if (pod_->spec().subdomain().empty() || !pod_.lifecycle().active() || !sandbox_.ready())
    return false;
  const TimePoint now = ctx_.env.clock->now();
  if (!reachable_until_) reachable_until_ = now + kDelay;
  // The delay must not make a pod that has finished in time exceed its deadline.
  return now < *reachable_until_ && *reachable_until_ + kDelay < active_deadline();
}

TimePoint PodWorker::active_deadline() const {
  std::optional<WallTime> started = admitted_at_;
  if (const auto reported = parse_clamped_time(pod_->status().start_time())) started = *reported;
  if (!pod_->spec().has_active_deadline_seconds() || !started) return TimePoint::max();
  const std::chrono::seconds limit(pod_->spec().active_deadline_seconds());
  return ctx_.env.clock->now() + (*started + limit - ctx_.env.clock->wall());
}

Observed PodWorker::observe() const {
  Observed out;
  out.sandbox_existed = sandbox_.exists();
  out.sandbox_ready = sandbox_.ready();
  containers_.observe(sandbox_.id(), out);
  for (const auto& [name, status] : out.containers) {
    if (status.state == runtime::ContainerState::running) out.health[name] = prober_.health(name);
  }
  return out;
}

Task<TimePoint> PodWorker::act(Actions actions) {
  TimePoint next = active_deadline();
  // The resize stays deferred until these pods have stopped, or if preemption cannot free enough.
  if (PodWorkers preempted;
      !resize_.missing().empty() && is_critical_pod(*pod_) && !pod_.stopping())
    (void)preempt(resize_.missing(), preempted);
  if (!due_before_kill_.empty()) {
    const std::set<std::string> planned(actions.start.begin(), actions.start.end());
    for (const std::string& name : std::exchange(due_before_kill_, {})) {
      if (!planned.contains(name)) actions.start.push_back(name);
    }
  }
  if (actions.restart_all) {
    co_await restart_all();
    pod_.sync_trigger().request();
  } else if (!actions.kill.empty()) {
    due_before_kill_ = std::move(actions.start);
    co_await stopper_.kill(actions.kill);
    pod_.sync_trigger().request();
    // A container with a new image starts in the next sync. The pod is not reported as unready in
    // between, unless the image has to be pulled.
    if (std::ranges::all_of(actions.kill, &Kill::replaces)) co_return TimePoint::min();
  } else if (actions.create_sandbox && ctx_.env.clock->now() < sandbox_not_before_) {
    next = std::min(next, sandbox_not_before_);
  } else if (actions.create_sandbox) {
    const auto created = co_await race_for(create_sandbox(), report_slow_start());
    if (created && *created) {
      sandbox_failures_ = 0;
      pod_.sync_trigger().request();
      co_return TimePoint::min();  // nothing to report until the next sync has started containers
    }
    next = std::min(next, ctx_.env.clock->now() + set_up_retry_delay(sandbox_failures_++));
  } else {
    if (resize_.status().in_progress) next = std::min(next, co_await resize_.actuate(observe()));
    if (must_report_before(actions.start)) publish_status();
    next = std::min(next, co_await starter_.start_all(actions.start));
  }
  if (!pod_.ending()) {
    update_probes();
    publish_status();
  }
  co_return next;
}

bool PodWorker::must_report_before(const std::vector<std::string>& names) const {
  const ReportedStatuses reported(pod_->status());
  return std::ranges::any_of(names, [&](const std::string& name) {
    // The hook can take long. And a crash interrupts the pod's readiness, however briefly.
    const auto last = containers_.newest(name);
    return pod_.container(name).lifecycle().has_post_start() ||
           (last && !containers_.is_marked(name) && reported.of(name, last->id).ready());
  });
}

// Most pods start sooner, and so need only one write.
Task<void> PodWorker::report_slow_start() {
  co_await ctx_.env.clock->sleep_for(2s);
  if (!pod_.ending() && !pod_->status().has_start_time()) publish_status();
  for (;;) co_await pod_.wait_changed();
}

// Creates a sandbox, after the volumes and devices that it needs. One that has died or has no
// network is retired first.
Task<Result<void>> PodWorker::create_sandbox() {
  if (sandbox_.exists()) {
    pod_.event("Normal", "SandboxChanged",
               "Pod sandbox changed, it will be killed and re-created.");
    // A container that is interrupted here has not completed, even if it exits with 0.
    for (const auto& [name, status] : containers_.running()) {
      if (runs_in_new_sandbox(*pod_, pod_.container(name), status))
        containers_.mark(name, ContainerRecords::Restart::replaced);
    }
    co_await containers_.save();
    co_await stopper_.stop_all();
    if (const Result<void> retired = co_await sandbox_.retire(&containers_); !retired) {
      pod_.event("Warning", "FailedKillPod",
                 "Failed to stop pod sandbox: " + retired.error().message);
      co_return retired;
    }
  }
  // Attaching a volume, and a driver that starts together with the pod, take a few attempts.
  SKIFF_CO_CHECK(co_await volumes_.mount(sandbox_failures_ >= 3));
  co_await ctx_.volumes.lost_pods().record(pod());
  const PodPtr current = pod();
  if (const Result<void> prepared = co_await ctx_.claims.prepare(current); !prepared) {
    pod_.event("Warning", "FailedPrepareDynamicResources",
               "Failed to prepare dynamic resources: prepare dynamic resources: " +
                   prepared.error().message);
    co_return prepared;
  }
  const Result<void> created = co_await sandbox_.create();
  if (!created) {
    // The removal of a failed sandbox requests a sync, which must not try again at once. The limit
    // lets pods start soon after a network plugin is installed.
    sandbox_not_before_ =
        ctx_.env.clock->now() + std::min<Duration>(set_up_retry_delay(sandbox_failures_), 8s);
  }
  co_return created;
}

// Restarts all containers for a restart rule (KEP-5532): the pod keeps its sandbox and its volumes.
Task<void> PodWorker::restart_all() {
  publish_status();
  const PodPtr current = pod();
  for (const auto list : {current->spec().containers(), current->spec().init_containers()}) {
    for (const auto container : list) {
      const auto newest = containers_.newest(container.name());
      if (!newest || newest->state != runtime::ContainerState::running) continue;
      pod_.event("Normal", "Killing", "killing", container.name());
      co_await stopper_.stop_one(container.name(), newest->id, 0s);
    }
  }
  co_await containers_.read_termination_messages();
  for (const auto& name : containers_.names()) {
    if (is_ephemeral(*pod_, pod_.container(name))) continue;
    containers_.mark(name, ContainerRecords::Restart::replaced);
    starter_.reset(name);
  }
}

void PodWorker::update_probes() {
  const ReportedStatuses reported(pod_->status());
  for (const auto& name : containers_.names()) {
    const auto newest = containers_.newest(name);
    const corev1::Container container = pod_.container(name);
    if (!newest || newest->state != runtime::ContainerState::running || !container.is_set()) {
      prober_.forget(name);
      continue;
    }
    prober_.watch(pod_.tasks(), {pod_.ptr(), container, reported.of(name, newest->id), newest->id,
                                 container_field(*pod_, container), sandbox_.probe_address(),
                                 newest->started_at});
  }
}

StatusPatch PodWorker::status(bool ended) const {
  StatusInput in;
  in.ended = ended;
  in.observed = observe();
  containers_.add_history(in);
  add_device_health(ctx_, pod_.ptr(), in);
  in.waiting = starter_.waiting();
  in.actuated = resize_.actuated();
  in.resize = resize_.status();
  in.host_ip = ctx_.options.node_ip;
  in.second_host_ip = ctx_.options.second_node_ip;
  in.pod_ip = sandbox_.ip();
  in.second_pod_ip = sandbox_.second_ip();
  in.now = ctx_.env.clock->wall();
  in.default_registry = ctx_.options.default_registry;
  in.admitted_at = admitted_at_;
  // An evicted pod stays ready while it stops. A deadline also applies to a pod that is stopping.
  if (ended) in.failure = pod_.lifecycle().failure();
  if (!in.failure && !api::is_pod_terminal(*pod_) && active_deadline() <= ctx_.env.clock->now())
    in.failure = deadline_exceeded();
  return make_status(*pod_, in);
}

// About ten times the CPU time that a sync and the write of its status take.
Duration PodWorker::batch_period() const {
  constexpr std::int64_t kFew = 32;
  std::int64_t containers = 0;
  for (const auto list : api::container_lists(pod_->spec())) containers += std::ssize(list);
  return containers <= kFew ? 0us : 500us * containers;
}

void PodWorker::report_progress() {
  if (batch_period() == 0s) return publish_status();
  publish_status_soon();
}

void PodWorker::publish_status_soon() {
  if (std::exchange(status_due_, true)) return;
  pod_.tasks().spawn("status", contain(ctx_.env, "kubelet", pod_->key().to_string(),
                                       publish_status_after(batch_period())));
}

Task<void> PodWorker::publish_status_after(Duration delay) {
  co_await ctx_.env.clock->sleep_for(delay);
  status_due_ = false;
  co_await containers_.read_termination_messages();
  if (!pod_.ending() || has_running_containers()) publish_status();
}

void PodWorker::publish_status() {
  if (pod_.removed() || pod_.suspended() || pod_.lifecycle().final_status() ||
      api::is_pod_terminal(*pod_))
    return;
  // A client may act on the first status that shows an exit. The sync that would read the message
  // may be waiting for a grace period.
  if (!containers_.unread_exits().empty()) return publish_status_soon();
  StatusPatch current = status(false);
  // A terminal phase frees the pod's resources, so it waits until all containers have stopped.
  if (api::is_terminal_phase(current->phase())) {
    if (!has_running_containers()) return pod_.sync_trigger().request();
    current.edit().clear_phase();
  }
  if (first_seen_ && current->phase() == "Running") {
    record_pod_start(ctx_.env, *std::exchange(first_seen_, std::nullopt));
  }
  ctx_.statuses.set(pod_.ptr(), std::move(current));
}

}  // namespace skiff::kubelet
