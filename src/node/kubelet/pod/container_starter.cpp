#include "pod/container_starter.hpp"

#include "common/operation_metrics.hpp"
#include "pod/container_files.hpp"
#include "pod/lifecycle_hooks.hpp"
#include "pod/log_files.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/shorten.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/node/runtime/runtime.hpp"
#include "spec/container_config.hpp"

namespace skiff::kubelet {
namespace {

constexpr Backoff kCrashLoopBackoff(10s, 300s);
constexpr Duration kBackoffReset = 600s;  // a run this long resets the back-off
constexpr Duration kStartRetryDelay = 10s;
constexpr Duration kSlowStart = 15s;
// A container whose environment and command line take no more than this waits for no other.
constexpr std::size_t kSmallExpansion = 64U << 10U;
// By memory use: those of the kubelet, and the runtime's configuration, records and launch plan.
constexpr std::size_t kCopiesWhileStarting = 8;

// Waiting reasons.
constexpr const char* kConfigError = "CreateContainerConfigError";
constexpr const char* kCreateError = "CreateContainerError";

Error stopped_before_start() {
  return {Code::canceled, "the pod was stopped before the container started"};
}

std::size_t back_off_key(corev1::Container container) {
  return std::hash<std::string>()(container.image() + api::to_json(container.resources().json()));
}

// The size of what the pod's spec does not bound, or what is copied for each container.
std::size_t expanded_bytes(const runtime::ContainerConfig& config) {
  std::size_t bytes = 0;
  for (const auto& [name, value] : config.env) bytes += variable_bytes(name, value);
  const runtime::ImageConfig& image = config.image_config;
  for (const auto* list :
       {&config.command, &config.args, &image.env, &image.entrypoint, &image.cmd}) {
    for (const std::string& text : *list) bytes += variable_bytes(text, "");
  }
  return bytes;
}

}  // namespace

void ContainerStarter::reset(const std::string& name) {
  const auto last = containers_.newest(name);
  if (!last) return;
  // Upstream's rate is bounded by its polling of the runtime.
  const Duration pause = last->config.attempt == 0 ? 0s : 1s;
  crash_loops_[name] = {0, last->id, ctx_.env.clock->now() + pause,
                        back_off_key(pod_.container(name))};
  waiting_[name] = {"RestartingAllContainers",
                    "The container is removed because RestartAllContainers in place"};
}

Task<TimePoint> ContainerStarter::start_all(std::vector<std::string> names) {
  TimePoint next = TimePoint::max();
  for (const std::string& name : names) {
    if (pod_.ending()) break;
    const std::optional<TimePoint> retry_at = co_await start(name);
    if (retry_at) {
      next = std::min(next, *retry_at);
      co_await yield();  // a failure may not have suspended
    } else {
      waiting_.erase(name);
      pod_.sync_trigger().request();
    }
  }
  co_return next;
}

Task<std::optional<TimePoint>> ContainerStarter::start(std::string name) {
  if (!pod_.container(name).is_set()) co_return TimePoint::max();
  if (const auto later = update_back_off(pod_.container(name))) co_return later;
  if (const auto next = next_creation_.find(name);
      next != next_creation_.end() && next->second > ctx_.env.clock->now()) {
    co_return next->second;
  }
  const std::string last = last_image_id(name);
  if (co_await ctx_.puller.would_pull(pod_.ptr(), pod_.container(name), last))
    pod_.publish_status();
  auto pulled = co_await race_for(ctx_.puller.ensure(pod_.ptr(), pod_.container(name), last),
                                  pod_.wait_ending());
  if (!pulled) co_return TimePoint();
  if (!pulled->image && pulled->problem.unreachable && ctx_.options.reuse_last_image) {
    pulled->image = co_await last_image(name);
  }
  std::optional<PullError> problem = pulled->problem;
  if (pulled->image) problem = co_await mount_image_volumes(name);
  if (problem) {
    // The puller reports the reasons of the pulls that it attempts.
    const std::string& reason = problem->reason;
    if ((reason == "InvalidImageName" || reason == "ErrImageNeverPull") &&
        waiting_[name].reason != reason) {
      pod_.event("Warning", "Failed", "Error: " + reason, name);
    }
    set_waiting(name, problem->reason, problem->message);
    co_return problem->retry_at;
  }
  const auto before = containers_.newest(name);
  const Result<void> started = co_await create_and_start(name, std::move(*pulled->image));
  if (started) co_return std::nullopt;
  ctx_.runtime.state_account().set_refused(pod_->uid(), "container " + name,
                                           runtime::refused_state_bytes(started.error()));
  // A container that exits immediately is handled like any other exited container.
  const auto after = containers_.newest(name);
  const bool created = after && (!before || before->id != after->id);
  if (created && after->state == runtime::ContainerState::exited) {
    pod_.sync_trigger().request();
    co_return ctx_.env.clock->now();
  }
  co_return ctx_.env.clock->now() + kStartRetryDelay;
}

std::optional<TimePoint> ContainerStarter::update_back_off(corev1::Container container) {
  const auto& name = container.name();
  const auto last = containers_.newest(name);
  if (!last || last->state != runtime::ContainerState::exited) return std::nullopt;
  CrashLoop& loop = crash_loops_[name];
  if (const std::size_t spec = back_off_key(container); loop.spec != spec) loop = {.spec = spec};
  const TimePoint now = ctx_.env.clock->now();
  if (loop.last_id != last->id) {
    const bool ran_long = last->started_at && last->finished_at &&
                          *last->finished_at - *last->started_at >= kBackoffReset;
    if (ran_long) loop.exits = 0;
    const Duration delay = loop.exits == 0 ? Duration(0) : kCrashLoopBackoff.after(loop.exits);
    const auto remaining = [&](const runtime::ContainerStatus& exited) {
      // The runtime reports the exit in wall time, which may have been stepped since.
      const WallTime wall = ctx_.env.clock->wall();
      return delay - std::clamp<Duration>(wall - exited.finished_at.value_or(wall), 0s, delay);
    };
    // Upstream kills and restarts a container in one step, which sees only the exit before.
    const auto counted = containers_.is_marked(name) ? containers_.previous(name) : last;
    loop.last_id = last->id;
    loop.until = counted && remaining(*counted) > 0s ? now + remaining(*last) : now;
    if (counted) ++loop.exits;
    if (loop.until > now) {
      const std::string label = format_pod(*pod_);
      waiting_[name] = {"CrashLoopBackOff",
                        fmt::format("back-off {} restarting failed container={} pod={}",
                                    api::format_go_duration(delay), name, label)};
      pod_.event("Warning", "BackOff",
                 "Back-off restarting failed container " + name + " in pod " + label, name);
    }
  }
  if (loop.until <= now) return std::nullopt;
  return loop.until;
}

std::string ContainerStarter::last_image_id(const std::string& name) const {
  const auto last = containers_.newest(name);
  const std::string& registry = ctx_.options.default_registry;
  if (!last || qualified_image(last->config.image, registry) !=
                   qualified_image(pod_.container(name).image(), registry))
    return "";
  return last->config.image_id;
}

// The image that this container ran last. Using it without the registry gives the pod nothing that
// it was not allowed to pull.
Task<std::optional<runtime::Image>> ContainerStarter::last_image(std::string name) {
  const std::string id = last_image_id(name);
  if (id.empty()) co_return std::nullopt;
  Result<runtime::Image> image = co_await ctx_.puller.find_local(id);
  if (!image) co_return std::nullopt;
  log::warn("kubelet", "the registry is unreachable; using the image that the container ran last",
            {{"pod", pod_->key().to_string()}, {"container", name}});
  co_return std::move(*image);
}

// Pulls and mounts the images that the container uses as volumes. Returns the first failure.
Task<std::optional<PullError>> ContainerStarter::mount_image_volumes(std::string name) {
  const PodPtr pod = pod_.ptr();
  const corev1::Container container = pod_.container(name);
  const api::ByName volumes(pod->spec().volumes());
  std::set<std::string_view> seen;
  for (const auto mount : container.volume_mounts()) {
    const auto& volume = mount.name();
    if (!volumes[volume].has_image() || !seen.insert(volume).second) continue;
    if (!ctx_.puller.has_layer_directories()) {
      co_return PullError{kCreateError, "image volumes require the built-in container runtime",
                          TimePoint::max()};
    }
    const std::string last = containers_.volume_image(volume);
    const auto outcome = co_await race_for(ctx_.puller.ensure_volume(pod, container, volume, last),
                                           pod_.wait_ending());
    if (!outcome) co_return PullError{"ContainerCreating", "", TimePoint::max()};
    if (!outcome->image) co_return outcome->problem;
    const runtime::Image& image = *outcome->image;
    const Result<void> mounted =
        co_await ctx_.volumes.mount_image(pod, volume, image.id, image.layers);
    if (!mounted) {
      co_return PullError{kCreateError, mounted.error().message,
                          ctx_.env.clock->now() + kStartRetryDelay};
    }
    containers_.set_volume_image(volume, image.id);
  }
  co_return std::nullopt;
}

void ContainerStarter::set_waiting(const std::string& name, std::string reason,
                                   std::string_view message) {
  // It may quote a Secret or an image that all containers share.
  constexpr std::size_t kMaxMessageBytes = 4096;
  waiting_[name] = {std::move(reason), shorten(message, kMaxMessageBytes)};
}

Error ContainerStarter::report_failure(const std::string& name, const char* reason,
                                       const Error& error) {
  count_container_error(ctx_.env, *pod_, name, reason);
  set_waiting(name, reason, error.message);
  pod_.event("Warning", "Failed", "Error: " + error.message, name);
  return error;
}

Task<Result<std::vector<runtime::Mount>>> ContainerStarter::write_files(PodPtr pod,
                                                                        corev1::Container container,
                                                                        int attempt) {
  std::vector<std::string> ips{sandbox_.ip(), sandbox_.second_ip()};
  std::erase(ips, "");
  auto write = [directory = ctx_.volumes.pod_directory(pod->uid()), pod, container, attempt, ips,
                domain = ctx_.options.cluster_domain] {
    return write_container_files(directory, *pod, container, attempt, ips, domain);
  };
  co_return co_await ctx_.env.blocking->run(std::move(write));
}

Task<Result<ContainerStarter::Expanded>> ContainerStarter::expand_within(
    PodPtr pod, corev1::Container container, const runtime::Image* image, std::size_t max_bytes) {
  EnvironmentSources sources = ctx_.sources(sandbox_.ip(), sandbox_.second_ip());
  sources.services = ctx_.services.in_namespace(pod->ns());
  if (auto api = ctx_.services.get("default", "kubernetes")) sources.services.push_back(api);
  sources.max_bytes = max_bytes;
  Expanded out;
  SKIFF_CO_TRY(out.environment,
               co_await make_environment(pod, container.name(), std::move(sources), &ctx_.objects));
  SKIFF_CO_TRY(out.config,
               container_config(*pod, container, *image, out.environment, ctx_.options));
  co_return out;
}

// The size is known only afterwards, so a large one first waits for the most that it can need.
Task<Result<ContainerStarter::Expanded>> ContainerStarter::expand_in_turn(
    PodPtr pod, corev1::Container container, const runtime::Image* image) {
  {
    Result<Expanded> small = co_await expand_within(pod, container, image, kSmallExpansion);
    if (small ? expanded_bytes(small->config) <= kSmallExpansion
              : small.error().reason != kExpansionTooLarge)
      co_return small;
  }
  // Two of the largest usually fit, so that one slow start does not hold up all others.
  const std::size_t max_bytes =
      std::min(kMaxExpandedBytes, memory_share(Use::container_environment));
  ctx_.start_memory->set_capacity(memory_share(Use::starting_containers));
  std::optional<Shares::Lease> memory = co_await race_for(
      ctx_.start_memory->acquire_in_turn(pod->ns(), max_bytes * kCopiesWhileStarting),
      report_blocked(container.name(), "it waits for others with large environments to start"));
  if (!memory) co_return stopped_before_start();
  co_await yield();  // other pods go first
  SKIFF_CO_TRY(Expanded large, co_await expand_within(pod, container, image, max_bytes));
  memory->shrink(std::max(kSmallExpansion, expanded_bytes(large.config)) * kCopiesWhileStarting);
  large.memory = std::move(*memory);
  co_return large;
}

Task<Result<runtime::ContainerConfig>> ContainerStarter::make_config(
    PodPtr pod, corev1::Container container, Environment environment,
    runtime::ContainerConfig config) {
  const std::string name = container.name();
  auto mounts = ctx_.volumes.mounts(*pod, container, environment);
  // The volume refresh reports why a volume is not set up.
  if (!mounts && mounts.error().code == Code::unavailable) {
    set_waiting(name, "ContainerCreating", mounts.error().message);
    co_return mounts.error();
  }
  if (!mounts) co_return report_failure(name, kConfigError, mounts.error());
  const int attempt = containers_.next_attempt(name);
  const auto files = co_await write_files(pod, container, attempt);
  if (!files) co_return report_failure(name, kConfigError, files.error());
  config.mounts = std::move(*mounts);
  config.mounts.insert(config.mounts.end(), files->begin(), files->end());
  const auto devices = ctx_.volumes.devices(*pod, container);
  if (!devices) co_return report_failure(name, kConfigError, devices.error());
  config.devices.insert(config.devices.end(), devices->begin(), devices->end());
  const auto of_plugins = co_await ctx_.devices.allocate(pod, name);
  if (!of_plugins) co_return report_failure(name, kConfigError, of_plugins.error());
  of_plugins->apply(config);
  const auto of_claims = co_await ctx_.claims.edits(pod, name);
  if (!of_claims) co_return report_failure(name, kConfigError, of_claims.error());
  of_claims->apply(config);
  config.attempt = static_cast<std::uint32_t>(attempt);
  config.log_path = container_log_name(name, attempt);
  config.log_max_bytes = static_cast<std::uint64_t>(ctx_.options.log_max_bytes);
  config.log_max_files = static_cast<std::uint32_t>(ctx_.options.log_max_files);
  for (const auto mount : container.volume_mounts()) {
    std::string image = containers_.volume_image(mount.name());
    if (!image.empty()) config.volume_images.push_back(std::move(image));
  }
  const corev1::EphemeralContainer ephemeral(container.json());  // no other has a target
  if (const auto target = containers_.newest(ephemeral.target_container_name())) {
    config.target_container_id = target->id;
  } else if (const auto& absent = ephemeral.target_container_name(); !absent.empty()) {
    co_return report_failure(name, kConfigError,
                             invalid("unable to find target container " + absent));
  }
  co_return config;
}

Task<void> ContainerStarter::report_blocked(std::string name, const char* cause) {
  co_await ctx_.env.clock->sleep_for(kSlowStart);
  pod_.event(
      "Warning", "SlowContainerStart",
      "The container has not started after " + api::format_go_duration(kSlowStart) + "; " + cause,
      name);
  if (!pod_.ending()) pod_.publish_status();
  co_await pod_.wait_ending();
}

template <class T>
Task<Result<T>> ContainerStarter::await_runtime_call(std::string name, Task<Result<T>> call) {
  std::optional<Result<T>> result = co_await race_for(
      std::move(call),
      report_blocked(name, "the file system of a volume may be slow or not responding"));
  if (!result) co_return stopped_before_start();
  co_return std::move(*result);
}

// Images are safe from removal only once a container has them. Removes the new container `id` if
// one was removed before that.
Task<Result<void>> ContainerStarter::confirm_images(std::string id) {
  if (!ctx_.puller.has_layer_directories()) co_return Result<void>();
  SKIFF_CO_TRY(const runtime::ContainerStatus created, ctx_.runtime.container_status(id));
  std::vector<std::string> images = created.config.volume_images;
  images.push_back(created.config.image_id);
  for (const std::string& image : images) {
    const Result<runtime::Image> found = co_await ctx_.puller.find_local(image);
    if (found) continue;
    SKIFF_CO_CHECK(co_await ctx_.runtime.remove_container(id));
    co_return found.error();
  }
  co_return Result<void>();
}

Task<Result<void>> ContainerStarter::create_and_start(std::string name, runtime::Image image) {
  const PodPtr pod = pod_.ptr();
  const corev1::Container container = pod_.container(name);
  Result<Expanded> expanded = co_await expand_in_turn(pod, container, &image);
  if (!expanded && pod_.ending()) co_return expanded.error();
  if (!expanded) co_return report_failure(name, kConfigError, expanded.error());
  SKIFF_CO_TRY(runtime::ContainerConfig config,
               co_await make_config(pod, container, std::move(expanded->environment),
                                    std::move(expanded->config)));
  const int attempt = static_cast<int>(config.attempt);
  VolumeManager::Lock lock = co_await ctx_.volumes.lock(pod->uid());
  const Result<void> prepared = co_await ctx_.volumes.prepare_mounts(pod, &config);
  if (!prepared) co_return report_failure(name, kConfigError, prepared.error());
  auto creating =
      await_runtime_call(name, ctx_.runtime.create_container(sandbox_.id(), std::move(config)));
  const Result<std::string> id =
      co_await measure_runtime(ctx_.env, "create_container", std::move(creating));
  if (!id) {
    next_creation_[name] = ctx_.env.clock->now() + kStartRetryDelay;
    // Only the runtime can tell that a subPath is invalid, but it is an error in the pod's spec.
    const bool sub_path = id.error().reason == runtime::kInvalidSubPath;
    co_return report_failure(name, sub_path ? kConfigError : kCreateError, id.error());
  }
  ctx_.runtime.state_account().set_refused(pod->uid(), "container " + name, 0);
  const Result<void> confirmed = co_await confirm_images(*id);
  if (!confirmed) co_return report_failure(name, kCreateError, confirmed.error());
  pod_.event("Normal", "Created", "Container created", name);
  containers_.add(name, *id, attempt);
  resize_.set_actuated(container);
  const Result<void> started = co_await measure_runtime(
      ctx_.env, "start_container", await_runtime_call(name, ctx_.runtime.start_container(*id)));
  lock.reset();
  expanded->memory = {};
  count_started_container(ctx_.env, *pod, name);
  co_await link_log(name);
  co_await containers_.prune(name);
  if (!started) co_return report_failure(name, "RunContainerError", started.error());
  pod_.event("Normal", "Started", "Container started", name);
  if (container.lifecycle().has_post_start()) co_return co_await run_post_start(container, *id);
  co_return Result<void>();
}

Task<void> ContainerStarter::link_log(std::string name) {
  const auto sandbox = ctx_.runtime.sandbox_status(sandbox_.id());
  const auto container = containers_.newest(name);
  if (!sandbox || !container || container->log_path.empty()) co_return;
  const Result<void> linked = co_await ctx_.env.blocking->run(
      [&] { return link_container_log(ctx_.options, sandbox->config, *container); });
  if (!linked)
    pod_.log_warning("failed to link a container log for log collectors", linked.error());
}

Task<Result<void>> ContainerStarter::run_post_start(corev1::Container container, std::string id) {
  Task<Result<void>> running = run_hook(&pod_, container, container.lifecycle().post_start(), id,
                                        sandbox_.probe_address(), Duration(0));
  // A hook that never ends must not delay the termination of the pod.
  const auto ended = co_await race_for(std::move(running), pod_.wait_ending());
  if (!ended || *ended) co_return Result<void>();
  const auto& name = container.name();
  pod_.log_warning("a postStart hook failed", ended->error());
  pod_.event("Warning", "FailedPostStartHook", "PostStartHook failed", name);
  pod_.event("Normal", "Killing", "FailedPostStartHook", name);
  co_await stopper_.stop_one(name, id, pod_.grace_period());
  count_container_error(ctx_.env, *pod_, name, "PostStartHookError");
  const corev1::LifecycleHandler hook = container.lifecycle().post_start();
  const std::string what = hook.has_exec()
                               ? fmt::format("Exec lifecycle hook ([{}])",
                                             join(api::to_vector(hook.exec().command()), " "))
                               : fmt::format("HTTP lifecycle hook ({})", hook.http_get().path());
  set_waiting(name, "PostStartHookError",
              fmt::format(R"({} for Container "{}" in Pod "{}" failed - error: {})", what, name,
                          format_pod(*pod_), ended->error().message));
  co_return *ended;
}

}  // namespace skiff::kubelet
