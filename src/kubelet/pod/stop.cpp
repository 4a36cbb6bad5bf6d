// Pod termination: stops containers and removes the sandbox and files.
#include <filesystem>
#include <fstream>

#include "pod/container_config.hpp"
#include "pod/terminal_state.hpp"
#include "pod/worker.hpp"
#include "server/logs.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/base/contain.hpp"
#include "skiff/kubelet/pod_logs.hpp"
#include "stats/operations.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kMaxMessage = 4096;

std::string read_tail(const std::string& path, std::size_t limit) {
  std::ifstream in(path, std::ios::binary | std::ios::ate);
  if (!in) return "";
  const auto size = static_cast<std::size_t>(in.tellg());
  std::string out(std::min(size, limit), '\0');
  in.seekg(static_cast<std::streamoff>(size - out.size()));
  in.read(out.data(), static_cast<std::streamsize>(out.size()));
  return out;
}

// The message that the API shows for this instance already.
std::string reported_message(const Value& pod, const std::string& container_id) {
  for (const char* list : kContainerStatusLists) {
    for (const Value& status : pod["status"][list].items()) {
      for (const char* state : {"state", "lastState"}) {
        const Value& ended = status[state]["terminated"];
        if (ended["containerID"].as_string() == "skiff://" + container_id) {
          return ended["message"].as_string();
        }
      }
    }
  }
  return "";
}

const char* describe(Kill::Reason reason) {
  switch (reason) {
    case Kill::Reason::image_changed:
      return "definition changed, will be restarted";
    case Kill::Reason::resized:
      return "resize requires restart";
    case Kill::Reason::startup_probe:
      return "failed startup probe, will be restarted";
    case Kill::Reason::liveness_probe:
      return "failed liveness probe, will be restarted";
  }
  return "";
}

// The grace period of the probe whose failure is the reason, if it has one (KEP-2238).
std::optional<Duration> probe_grace_period(api::corev1::Container container, Kill::Reason reason) {
  auto probe = api::absent<api::corev1::Probe>();
  if (reason == Kill::Reason::startup_probe) probe = container.startup_probe();
  if (reason == Kill::Reason::liveness_probe) probe = container.liveness_probe();
  if (!probe.has_termination_grace_period_seconds()) return std::nullopt;
  return clamped_seconds(probe.termination_grace_period_seconds());
}

}  // namespace

Duration PodWorker::grace_period() const {
  const Value& deleting = pod_->metadata()["deletionGracePeriodSeconds"];
  if (gone_) return Duration(0);
  if (suspend_grace_) return *suspend_grace_;
  if (disrupted_) return disrupted_grace_;
  if (deleting.is_int()) return clamped_seconds(deleting.as_int());
  return clamped_seconds((*pod_)["spec"]["terminationGracePeriodSeconds"].as_int(30));
}

Task<void> PodWorker::stop_container(std::string name, std::string id, Duration grace, bool hook) {
  const ObjectPtr pod = pod_;  // pod_ may be replaced while suspended
  const Value* container = find_container(pod->root(), name);
  const Value* pre_stop = container != nullptr ? &(*container)["lifecycle"]["preStop"] : nullptr;
  const TimePoint began = env_.clock->now();
  if (hook && pre_stop != nullptr && pre_stop->is_object() && grace > Duration(0)) {
    const Result<void> done = co_await run_hook(pod, name, id, pre_stop, grace);
    if (!done) {
      ctx_.events.event(*pod, "Warning", "FailedPreStopHook",
                        "PreStopHook failed: " + done.error().message);
    }
  }
  // The process gets at least two seconds to exit, however long the hook took.
  const Duration left = grace > Duration(0)
                            ? std::max<Duration>(grace - (env_.clock->now() - began), Duration(2s))
                            : Duration(0);
  const Result<void> stopped = co_await ctx_.runtime.stop_container(id, left);
  if (!stopped) {
    log::warn("kubelet", "failed to stop container",
              {{"pod", pod_->key().to_string()}, {"container", name}, {"error", stopped.error()}});
    ctx_.events.event(*pod, "Warning", "FailedKillPod",
                      "Failed to stop container " + name + ": " + stopped.error().message);
  }
}

Task<void> PodWorker::kill(std::vector<Kill> kills) {
  for (const Kill& k : kills) {
    ctx_.events.event(*pod_, "Normal", "Killing", "Container " + k.name + " " + describe(k.reason),
                      container_field(pod_->root(), k.name));
    const auto container =
        api::view_or_null<api::corev1::Container>(find_container(pod_->root(), k.name));
    const Duration grace = probe_grace_period(container, k.reason).value_or(grace_period());
    co_await stop_container(k.name, k.id, grace, true);
    // A container that could not be stopped is not replaced; the next sync tries again.
    const auto status = ctx_.runtime.container_status(k.id);
    if (status && status->state == runtime::ContainerState::running) continue;
    prober_.forget(k.name);
    for (Instance& i : instances_[k.name])
      i.replaced = i.replaced || (k.replaces() && i.id == k.id);
  }
}

// Restarts all containers for a restart rule (KEP-5532): the pod keeps its sandbox and its volumes.
Task<void> PodWorker::restart_all() {
  co_await stop_all();
  co_await read_termination_messages();
  for (auto& [name, list] : instances_) {
    if (!list.empty() && !is_ephemeral(pod_->root(), name)) list.back().replaced = true;
  }
}

// Counts down in `left` and wakes stop_all().
Task<void> PodWorker::stop_and_count(std::string name, std::string id, Duration grace,
                                     std::shared_ptr<int> left) {
  const auto stop = [&](PodWorker* self) { return self->stop_container(name, id, grace, true); };
  Task<void> stopped = retry(stop);
  co_await std::move(stopped);
  --*left;
  request_sync();
}

// All containers at once, sidecars after the others and in reverse order (KEP-753), within one
// grace period. A second deletion may shorten it meanwhile.
Task<void> PodWorker::stop_all() {
  const TimePoint end = env_.clock->now() + grace_period();
  const auto left = std::make_shared<int>(0);
  std::vector<std::pair<std::string, std::string>> sidecars;
  for (const auto& [name, list] : instances_) {
    const auto status = instance(name, false);
    if (!status || status->state != runtime::ContainerState::running) continue;
    const Value* init = find_named((*pod_)["spec"]["initContainers"], name);
    if (init != nullptr && is_sidecar(*init)) continue;
    ctx_.events.event(*pod_, "Normal", "Killing", "Stopping container " + name,
                      container_field(pod_->root(), name));
    ++*left;
    tasks_.spawn("stop " + name, stop_and_count(name, status->id, grace_period(), left));
  }
  for (const Value& c : (*pod_)["spec"]["initContainers"].items()) {
    const auto status = instance(c["name"].as_string(), false);
    if (is_sidecar(c) && status && status->state == runtime::ContainerState::running) {
      sidecars.emplace_back(c["name"].as_string(), status->id);
    }
  }
  Duration applied_grace = grace_period();
  const auto count_ready = [this] {
    return std::ranges::count_if(
        instances_, [this](const auto& one) { return prober_.health(one.first).ready; });
  };
  auto ready = count_ready();
  while (*left > 0 || !sidecars.empty()) {
    if (*left == 0) {
      const Duration rest = std::max<Duration>(end - env_.clock->now(), Duration(2s));
      const auto sidecar = std::move(sidecars.back());
      sidecars.pop_back();
      ++*left;
      tasks_.spawn("stop " + sidecar.first, stop_and_count(sidecar.first, sidecar.second,
                                                           std::min(rest, grace_period()), left));
      continue;
    }
    // Keep reporting readiness while the pod terminates.
    const auto was_ready = std::exchange(ready, count_ready());
    if (ready != was_ready && failed_reason_.empty() && !terminal_in_api() && runs()) publish();
    if (grace_period() < applied_grace) {
      applied_grace = grace_period();
      for (const auto& [name, list] : instances_) {
        const auto status = instance(name, false);
        if (status && status->state == runtime::ContainerState::running) {
          tasks_.spawn("hurry " + name,
                       contain(env_, "kubelet", pod_->key().to_string(),
                               stop_container(name, status->id, applied_grace, false)));
        }
      }
    }
    co_await changed_.wait();
  }
}

// Unprepares the pod's claims. Their devices can be reallocated as soon as the pod is terminal.
Task<bool> PodWorker::release_devices() {
  if (ctx_.claims == nullptr) co_return true;
  const std::string uid = pod_->uid();
  const Result<void> done = co_await ctx_.claims->unprepare(uid);
  if (!done) {
    log::warn("kubelet", "failed to release devices",
              {{"pod", pod_->key().to_string()}, {"error", done.error()}});
  }
  co_return done.has_value();
}

// Frees everything but the containers' records and logs. False when something resists.
Task<bool> PodWorker::clean_up() {
  co_await stop_volume_refresh();
  bool clean = true;
  if (!sandbox_id_.empty()) {
    const std::string id = sandbox_id_;
    if (ctx_.network != nullptr && !is_host_network(pod_->root())) {
      const Result<void> detached = co_await ctx_.network->detach(id);
      clean = clean && detached;
    }
    const Result<void> stopped =
        co_await measure_runtime(env_, "stop_podsandbox", ctx_.runtime.stop_sandbox(id));
    if (!stopped) {
      log::warn("kubelet", "failed to stop sandbox",
                {{"pod", pod_->key().to_string()}, {"error", stopped.error()}});
      ctx_.events.event(*pod_, "Warning", "FailedKillPod",
                        "Failed to stop pod sandbox: " + stopped.error().message);
      clean = false;
    }
  }
  if (runs()) co_return false;  // its volumes are still in use
  const Result<void> volumes = co_await ctx_.volumes.tear_down(pod_->uid());
  if (!volumes) {
    log::warn("kubelet", "failed to remove volumes",
              {{"pod", pod_->key().to_string()}, {"error", volumes.error()}});
    if (volumes.error().code == Code::timeout) {
      ctx_.events.event(*pod_, "Warning", "FailedUnmount",
                        "Failed to remove volumes: " + volumes.error().message);
    }
    clean = false;
  }
  const bool devices = co_await release_devices();
  clean = clean && devices;
  if (clean && ctx_.devices != nullptr) ctx_.devices->release(pod_->uid());
  co_return clean;
}

Task<void> PodWorker::terminate() {
  co_await stop_all();
  ctx_.allocations.release(pod_->uid());
  co_await read_termination_messages();
  std::optional<Value> last;
  // An already terminal pod keeps its status, even while finalizers hold it: there are no
  // containers left to compute it from.
  if (!gone_ && !(terminal_in_api() && sandbox_id_.empty())) {
    last = final_status_.is_null() ? status(true) : final_status_;
  }
  // Wait until CSI volumes are unmounted, so that no other pod gets them earlier.
  const TimePoint give_up = env_.clock->now() + 1min;
  while (!co_await clean_up()) {
    const bool devices = ctx_.claims != nullptr && ctx_.claims->holds(pod_->uid());
    if (env_.clock->now() >= give_up && !devices && !ctx_.volumes.holds(pod_->uid())) break;
    co_await env_.clock->sleep_for(1s);
  }
  if (!sandbox_id_.empty()) retired_.push_back(sandbox_id_);
  for (const std::string& id : retired_) co_await ctx_.runtime.remove_sandbox(id);
  auto remove_files = [&options = ctx_.options, pod = pod_] {
    remove_pod_logs(options.root_dir, [&](const std::string& uid) { return uid == pod->uid(); });
    (void)remove_terminal_state(options.root_dir, pod->uid());  // else pruned at the next start
  };
  co_await env_.blocking->run(std::move(remove_files));
  ctx_.puller.forget(pod_->uid());
  while (!gone_) {
    std::optional<Value> final_status = last;
    const Result<void> done = co_await ctx_.statuses.finish(pod_, std::move(final_status));
    if (done) break;
    log::warn("kubelet", "failed to delete pod from the API server",
              {{"pod", pod_->key().to_string()}, {"error", done.error()}});
    co_await env_.clock->sleep_for(1s);
  }
  ctx_.statuses.forget(pod_->uid());
}

Task<void> PodWorker::read_termination_messages() {
  for (const auto& [name, list] : instances_) {
    const auto status = instance(name, false);
    if (!status || status->state != runtime::ContainerState::exited ||
        messages_.contains(status->id)) {
      continue;
    }
    const Value* container = find_container(pod_->root(), name);
    const bool from_log =
        status->exit_code != 0 && container != nullptr &&
        (*container)["terminationMessagePolicy"].as_string() == "FallbackToLogsOnError";
    auto read = [file = ctx_.volumes.pod_directory(pod_->uid()) + "/containers/" + name + "/" +
                        std::to_string(status->config.attempt),
                 log = status->log_path, from_log] {
      std::string text = read_tail(file, kMaxMessage);
      if (text.empty() && from_log) text = log_tail(log, 80, 2048);
      return text;
    };
    if (container != nullptr) count_terminated_container(env_, pod_->root(), *status);
    const std::string id = status->id;
    std::string text = co_await env_.blocking->run(std::move(read));
    // The file is deleted with the pod's directory, so keep the message already reported.
    if (text.empty()) text = reported_message(pod_->root(), id);
    messages_[id] = std::move(text);
  }
}

}  // namespace skiff::kubelet
