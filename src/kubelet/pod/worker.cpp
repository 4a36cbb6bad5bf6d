// The pod worker's main loop and pod state. See start.cpp and stop.cpp for startup and termination.
#include "pod/worker.hpp"

#include "pod/admission.hpp"
#include "pod/terminal_state.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/base/contain.hpp"
#include "skiff/base/seconds.hpp"
#include "skiff/base/supervisor.hpp"
#include "stats/operations.hpp"

namespace skiff::kubelet {

PodWorker::PodWorker(const Context& context, ObjectPtr pod)
    : ctx_(context),
      env_(context.env),
      pod_(pod),
      wanted_(std::move(pod)),
      changed_(env_.executor),
      sync_trigger_(env_),
      refresh_trigger_(env_),
      tasks_(env_.executor),
      prober_(env_, ctx_.runtime, ctx_.probes, ctx_.events, [this] { request_sync(); }) {}

PodWorker::~PodWorker() = default;

void PodWorker::update(ObjectPtr pod) {
  if (pod) {
    wanted_ = std::move(pod);
    allocate();
  } else {
    gone_ = true;
    ctx_.allocations.release(pod_->uid());
  }
  request_sync();
}

void PodWorker::request_sync() {
  sync_trigger_.request();
  refresh_trigger_.request();
  changed_.notify_all();
}

void PodWorker::adopt(const runtime::SandboxStatus& sandbox,
                      const std::vector<runtime::ContainerStatus>& containers) {
  if (!sandbox_id_.empty() && sandbox.config.attempt < sandbox_attempt_) {
    retired_.push_back(sandbox.id);
  } else {
    if (!sandbox_id_.empty()) retired_.push_back(sandbox_id_);
    sandbox_id_ = sandbox.id;
    sandbox_attempt_ = sandbox.config.attempt;
    sandbox_adopted_ = true;
  }
  for (const auto& c : containers) {
    auto& list = instances_[c.config.name];
    list.push_back({c.id, static_cast<int>(c.config.attempt)});
    std::sort(list.begin(), list.end(),
              [](const Instance& a, const Instance& b) { return a.attempt < b.attempt; });
  }
}

std::optional<runtime::ContainerStatus> PodWorker::instance(const std::string& container,
                                                            bool previous) const {
  const auto it = instances_.find(container);
  const std::size_t back = previous ? 2 : 1;
  if (it == instances_.end() || it->second.size() < back) return std::nullopt;
  const auto status = container_status(it->second[it->second.size() - back].id);
  if (!status) return std::nullopt;
  return *status;
}

Observed PodWorker::observe() const {
  Observed out;
  out.sandbox_existed = !sandbox_id_.empty();
  if (!sandbox_id_.empty()) {
    const auto sandbox = ctx_.runtime.sandbox_status(sandbox_id_);
    out.sandbox_ready = sandbox && sandbox->state == runtime::SandboxState::ready &&
                        (!pod_ip_.empty() || is_host_network(pod_->root()));
  }
  for (const auto& [name, list] : instances_) {
    if (auto status = instance(name, false)) {
      if (list.back().replaced) continue;
      if (!sandbox_id_.empty() && status->sandbox_id != sandbox_id_) {
        if (runs_in_new_sandbox(pod_->root(), name, *status)) continue;
        out.from_old_sandbox.insert(name);
      }
      if (status->state == runtime::ContainerState::running) {
        out.health[name] = prober_.health(name);
      }
      out.containers[name] = std::move(*status);
    }
  }
  return out;
}

// A pod that is terminal in the API must not run again, regardless of local state.
bool PodWorker::terminal_in_api() const {
  const std::string& phase = (*pod_)["status"]["phase"].as_string();
  return api::is_terminal_phase(phase);
}

Task<void> PodWorker::run() {
  std::exception_ptr canceled;
  try {
    co_await live();
  } catch (...) {
    canceled = std::current_exception();
  }
  // Disable cancellation: the tasks must be joined before their state is destroyed.
  co_await asio::this_coro::reset_cancellation_state(asio::disable_cancellation());
  tasks_.cancel();
  co_await tasks_.join();
  if (canceled) std::rethrow_exception(canceled);
}

Task<void> PodWorker::live() {
  const api::NamespacedName key = pod_->key();
  const std::string uid = pod_->uid();
  if (sandbox_id_.empty()) first_seen_ = env_.clock->now();
  Task<void> loading = retry(&PodWorker::load_terminal_state);
  co_await std::move(loading);
  for (int failures = 0; !stopping();) {
    TimePoint next = TimePoint::max();
    try {
      const Activity activity("sync", key.ns, key.name, "v1/pods", uid);
      if (const char* cause = sync_trigger_.take_limit_cause()) {
        report_rate_limited(env_, "kubelet", activity, cause);
      }
      const TimePoint began = env_.clock->now();
      const bool creates = sandbox_id_.empty();
      if (!activity.quarantined()) next = co_await sync();
      record_pod_sync(env_, began, creates);
      failures = 0;
    } catch (...) {
      const Error error = contain_exception(env_, "kubelet", pod_->key().to_string());
      ctx_.events.event(*pod_, "Warning", "FailedSync", error.message);
      next = env_.clock->now() + set_up_retry_delay(failures++);
    }
    co_await sync_trigger_.wait(next);
  }
  if (suspend_grace_) {
    co_await stop_all();
    for (;;) co_await changed_.wait();  // until the kubelet stops
  }
  const Activity activity("termination", key.ns, key.name, "v1/pods", uid);
  // After a forced deletion it cannot crash repeatedly: the next process finds only an orphan.
  while (activity.quarantined() && !gone_) co_await sync_trigger_.wait(TimePoint::max());
  Task<void> terminating = retry(&PodWorker::terminate);
  co_await std::move(terminating);
}

Task<void> PodWorker::retry(std::function<Task<void>(PodWorker*)> step) {
  return retry_on_exception(env_, "kubelet", pod_->key().to_string(),
                            std::bind_front(std::move(step), this));
}

TimePoint PodWorker::deadline() const {
  const Value& seconds = (*pod_)["spec"]["activeDeadlineSeconds"];
  const auto started = parse_clamped_time((*pod_)["status"]["startTime"].as_string());
  if (!seconds.is_int() || !started) return TimePoint::max();
  const auto left = *started + std::chrono::seconds(seconds.as_int()) - env_.clock->wall();
  return env_.clock->now() + left;
}

void PodWorker::fail(std::string reason, std::string message) {
  failed_reason_ = std::move(reason);
  failed_message_ = std::move(message);
}

void PodWorker::evict(std::string message, Duration grace) {
  end("Evicted", std::move(message), grace);
}

void PodWorker::end(std::string reason, std::string message, Duration grace) {
  if (stopping() || terminal_ || !failed_reason_.empty()) return;
  ctx_.events.event(*pod_, "Warning", reason, message);
  disrupted_grace_ = std::min(grace, grace_period());
  disrupted_ = true;
  fail(std::move(reason), std::move(message));
  request_sync();
}

void PodWorker::suspend(Duration grace) {
  suspend_grace_ = std::min(grace, grace_period());
  request_sync();
}

bool PodWorker::runs() const {
  return std::any_of(instances_.begin(), instances_.end(), [this](const auto& entry) {
    const auto status = instance(entry.first, false);
    return status && status->state == runtime::ContainerState::running;
  });
}

bool PodWorker::admit(const ObjectPtr& node) {
  if (admitted_) return true;
  // A pod admitted by a previous kubelet stays admitted, even if allocatable has shrunk.
  const bool runs = !sandbox_id_.empty();
  std::optional<Rejection> no = runs ? std::nullopt : check_admission(pod_->root());
  if (!no && node) no = check_node_affinity(pod_->root(), *node);
  if (const auto response = ctx_.allocations.try_allocate(pod_->uid(), requests_of(pod_->root()));
      !no && !runs && response.kind != AllocationManager::AdmitResult::Kind::fits) {
    no = Rejection{"OutOf" + response.resource, response.message};
  }
  if (!ctx_.allocations.reserve_ports(pod_->uid(), pod_->root()) && !no && !runs) {
    no = Rejection{"NodePorts", "Predicate NodePorts failed"};
  }
  if (!no && !runs && !is_static_uid(pod_->uid()))
    no = check_under_pressure(pod_->root(), ctx_.pressures);
  if (!no && !runs && ctx_.devices != nullptr) no = ctx_.devices->check_admission(pod_->root());
  if (no) {
    ctx_.events.event(*pod_, "Warning", no->reason, no->message);
    fail(no->reason, "Pod was rejected: " + no->message);
    return false;
  }
  admitted_ = true;
  allocate();
  return true;
}

Task<TimePoint> PodWorker::sync() {
  if (terminal_in_api()) {
    ctx_.allocations.release(pod_->uid());
    if (!cleaned_) {
      co_await stop_all();
      cleaned_ = co_await clean_up();
    }
    co_return cleaned_ ? TimePoint::max() : env_.clock->now() + 10s;
  }
  ObjectPtr node;
  if (!admitted_ && !terminal_ && failed_reason_.empty() && sandbox_id_.empty() &&
      has_node_constraints(pod_->root())) {
    // A rejection is final, so it must not rest on a cache that is older than the scheduler's.
    const client::Ref ref = client::resources::kNodes.at("", ctx_.options.node_name);
    const Result<ObjectPtr> current = co_await ctx_.client.get(ref);
    if (!current && !is_static_uid(pod_->uid())) {
      log::warn("kubelet", "failed to read the Node to admit a pod",
                {{"pod", pod_->key().to_string()}, {"error", current.error()}});
      co_return env_.clock->now() + 5s;
    }
    if (current) node = *current;
  }
  if (!terminal_ && failed_reason_.empty() && admit(node) && deadline() <= env_.clock->now()) {
    fail("DeadlineExceeded", "Pod was active on the node longer than the specified deadline");
    ctx_.events.event(*pod_, "Normal", "DeadlineExceeded", failed_message_);
  }
  if (std::exchange(sandbox_adopted_, false)) co_await adopt_sandbox();
  co_await read_termination_messages();
  if (!terminal_) co_await save_containers();
  refresh_probes();
  const Observed observed = observe();
  Actions actions = plan(pod_->root(), observed);
  if (terminal_ || actions.finished || !failed_reason_.empty()) co_return co_await finish();
  co_return co_await proceed(std::move(actions));
}

Task<void> PodWorker::save_terminal_state() {
  const TerminalState state{failed_reason_, failed_message_, disrupted_, final_status_};
  auto write = [&root = ctx_.options.root_dir, uid = pod_->uid(), &state] {
    return write_terminal_state(root, uid, state);
  };
  const Result<void> written = co_await env_.blocking->run(std::move(write));
  // The pod is stopped regardless: it may have been evicted because the disk is full.
  if (!written) {
    log::warn("kubelet", "failed to write the terminal state of a pod",
              {{"pod", pod_->key().to_string()}, {"error", written.error()}});
  }
}

Task<void> PodWorker::load_terminal_state() {
  auto read = [&root = ctx_.options.root_dir, uid = pod_->uid()] {
    return read_terminal_state(root, uid);
  };
  Result<TerminalState> state = co_await env_.blocking->run(std::move(read));
  if (state) {
    terminal_ = true;
    fail(std::move(state->reason), std::move(state->message));
    disrupted_ = state->disrupted;
    final_status_ = std::move(state->status);
  } else if (state.error().code != Code::not_found) {
    log::warn("kubelet", "failed to read the terminal state of a pod",
              {{"pod", pod_->key().to_string()}, {"error", state.error()}});
  }
  const Value last_known = co_await restore_containers();
  if (!terminal_ && sandbox_id_.empty() && !terminal_in_api()) {
    final_status_ = final_status_after_reboot(last_known, env_.clock->wall());
    terminal_ = !final_status_.is_null();
  }
}

Task<TimePoint> PodWorker::finish() {
  // Saved first: the exit codes of the containers stopped here must not cause a restart.
  if (!std::exchange(terminal_, true) && runs()) co_await save_terminal_state();
  co_await stop_all();
  co_await read_termination_messages();
  if (final_status_.is_null()) {
    final_status_ = status(true);
    co_await save_terminal_state();
  }
  const bool devices = co_await release_devices();
  if (!devices) co_return env_.clock->now() + 2s;
  ctx_.allocations.release(pod_->uid());  // before the scheduler reuses the capacity
  if (!gone_) ctx_.statuses.set(pod_, final_status_);
  if (!cleaned_) cleaned_ = co_await clean_up();
  co_return cleaned_ ? TimePoint::max() : env_.clock->now() + 10s;
}

Task<TimePoint> PodWorker::proceed(Actions actions) {
  TimePoint next = deadline();
  if (actions.restart_all) {
    co_await restart_all();
    sync_trigger_.request();
  } else if (!actions.kill.empty()) {
    co_await kill(actions.kill);
    sync_trigger_.request();  // plan again from what is left
    // A container with a new image starts in the same turn: its pod is not called unready for that
    // moment, unless the image has to be pulled.
    if (std::ranges::all_of(actions.kill, &Kill::replaces)) co_return TimePoint::min();
  } else if (actions.create_sandbox) {
    const Result<void> created = co_await create_sandbox();
    if (created) {
      sandbox_failures_ = 0;
      sync_trigger_.request();
      co_return TimePoint::min();  // nothing to report yet: containers start in the same turn
    }
    next = std::min(next, env_.clock->now() + set_up_retry_delay(sandbox_failures_++));
  } else {
    next = std::min(next, co_await actuate());
    next = std::min(next, co_await start_all(actions.start));
  }
  if (!stopping()) {
    refresh_probes();
    publish();
  }
  co_return next;
}

void PodWorker::refresh_probes() {
  for (const auto& [name, list] : instances_) {
    const auto status = instance(name, false);
    if (status && status->state == runtime::ContainerState::running) {
      prober_.watch(tasks_, pod_, name, status->id,
                    is_host_network(pod_->root()) ? ctx_.options.node_ip : pod_ip_);
    } else {
      prober_.forget(name);
    }
  }
}

void PodWorker::set_waiting(const std::string& name, std::string reason, std::string message) {
  waiting_[name] = {std::move(reason), std::move(message)};
}

std::map<std::string, Value> PodWorker::device_health() const {
  std::map<std::string, Value> out;
  for (const Value& container : (*pod_)["spec"]["containers"].items()) {
    const std::string& name = container["name"].as_string();
    Value all = Value::array();
    if (ctx_.claims != nullptr) all = ctx_.claims->health(*pod_, container);
    if (ctx_.devices != nullptr) {
      const Value by_number = ctx_.devices->health(pod_->uid(), name);
      for (const Value& one : by_number.items()) all.push_back(one);
    }
    if (!all.empty()) out.emplace(name, std::move(all));
  }
  return out;
}

Value PodWorker::status(bool ended) const {
  StatusInput in;
  in.ended = ended;
  in.observed = observe();
  for (const auto& [name, list] : instances_) {
    const bool newest_is_past = !in.observed.containers.contains(name);
    if (auto before = instance(name, !newest_is_past)) in.previous[name] = std::move(*before);
    if (!list.empty()) in.restarts[name] = list.back().attempt;
  }
  in.waiting = waiting_;
  in.resources = in_effect_;
  in.device_health = device_health();
  in.resize = resize_;
  in.termination_messages = messages_;
  in.host_ip = ctx_.options.node_ip;
  in.second_host_ip = ctx_.options.second_node_ip;
  in.pod_ip = pod_ip_;
  in.second_pod_ip = second_pod_ip_;
  in.now = env_.clock->wall();
  in.failed_reason = failed_reason_;
  in.failed_message = failed_message_;
  in.disrupted = disrupted_;
  return make_status(pod_->root(), in);
}

void PodWorker::publish() {
  if (gone_ || suspend_grace_) return;
  Value current = status(false);
  if (first_seen_ && current["phase"].as_string() == "Running") {
    record_pod_start(env_, *std::exchange(first_seen_, std::nullopt));
  }
  ctx_.statuses.set(pod_, std::move(current));
}

}  // namespace skiff::kubelet
