// Starts a pod's sandbox and containers.
#include "pod/container_config.hpp"
#include "pod/dns.hpp"
#include "pod/log_files.hpp"
#include "pod/worker.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/quantity.hpp"
#include "stats/operations.hpp"
#include "volumes/csi_volumes.hpp"

namespace skiff::kubelet {
namespace {

constexpr Duration kInitialBackOff = 10s;
constexpr Duration kMaxBackOff = 300s;
constexpr Duration kSlowStart = 15s;
constexpr Duration kBackoffReset =
    600s;  // a container that ran this long starts with a clean slate

std::string whole_seconds(Duration d) {
  const auto s = std::chrono::duration_cast<std::chrono::seconds>(d).count();
  return s >= 60 ? std::to_string(s / 60) + "m" + std::to_string(s % 60) + "s"
                 : std::to_string(s) + "s";
}

std::size_t process_bytes(const runtime::ContainerConfig& config) {
  std::size_t bytes = 0;
  for (const auto& [name, value] : config.env) bytes += name.size() + value.size();
  for (const std::string& part : config.command) bytes += part.size();
  for (const std::string& part : config.args) bytes += part.size();
  return bytes;
}

// Parses the pod's bandwidth annotations.
Result<network::Bandwidth> bandwidth_of(const Value& pod) {
  const Value& annotations = pod["metadata"]["annotations"];
  network::Bandwidth out;
  for (const auto& [name, to] : {std::pair("kubernetes.io/ingress-bandwidth", &out.ingress),
                                 std::pair("kubernetes.io/egress-bandwidth", &out.egress)}) {
    const std::string& text = annotations[name].as_string();
    if (text.empty()) continue;
    const auto rate = api::Quantity::parse(text);
    constexpr std::int64_t kMin = 1'000, kMax = 1'000'000'000'000'000;  // as upstream
    if (!rate || rate->value() < kMin || rate->value() > kMax) {
      return Error{Code::invalid, std::string("annotation ") + name + ": \"" + text +
                                      "\" is not a rate between 1k and 1P bits per second"};
    }
    *to = static_cast<std::uint64_t>(rate->value());
  }
  return out;
}

}  // namespace

// Picks up the address of a sandbox that an earlier kubelet made. One that is dead, or cannot be
// given a network, is left to create_sandbox().
Task<void> PodWorker::adopt_sandbox() {
  const auto sandbox = ctx_.runtime.sandbox_status(sandbox_id_);
  if (!sandbox || sandbox->state != runtime::SandboxState::ready) co_return;
  if (!is_host_network(pod_->root()) && ctx_.network != nullptr) {
    co_await restore_network(sandbox->netns_path);
  }
  // Rebuilds the volume paths and watches. The refresh task reports and retries a failure.
  const Result<void> restored =
      co_await ctx_.volumes.set_up(pod_, ctx_.sources(pod_ip_, second_pod_ip_));
  if (!restored) refresh_trigger_.request();
  start_volume_refresh();
}

Task<void> PodWorker::restore_network(std::string netns_path) {
  const Result<network::Bandwidth> bandwidth = bandwidth_of(pod_->root());
  const network::Sandbox found{sandbox_id_, netns_path,
                               bandwidth ? *bandwidth : network::Bandwidth{}, pod_};
  const Result<network::PodAddress> address = co_await ctx_.network->attach(found);
  if (!address) {
    log::warn("kubelet", "failed to restore sandbox network",
              {{"pod", pod_->key().to_string()}, {"error", address.error()}});
    co_return;
  }
  if (const Result<void> safe = co_await guard(*address); !safe) {
    log::warn("kubelet", "failed to enforce network policies for a running pod",
              {{"pod", pod_->key().to_string()}, {"error", safe.error()}});
  }
  set_address(*address);
}

// NetworkPolicies are enforced for the pod once this returns.
Task<Result<void>> PodWorker::guard(network::PodAddress address) {
  if (ctx_.options.policies == nullptr) co_return Result<void>();
  const ObjectPtr pod = pod_;
  std::vector<network::IpAddress> all = address.all();
  co_return co_await ctx_.options.policies->protect(pod, std::move(all));
}

void PodWorker::set_address(const network::PodAddress& address) {
  pod_ip_ = address.address.to_string();
  second_pod_ip_ = address.second ? address.second->to_string() : "";
}

// Returns the handler of the pod's RuntimeClass; "" is the built-in runtime.
Task<Result<std::string>> PodWorker::runtime_handler() {
  const std::string& name = (*pod_)["spec"]["runtimeClassName"].as_string();
  if (name.empty()) co_return std::string();
  const client::Ref runtime_classes{"node.k8s.io", "v1", "runtimeclasses"};
  const client::Ref ref = runtime_classes.at("", name);
  SKIFF_CO_TRY(const ObjectPtr found, co_await ctx_.client.get(ref));
  const std::string& handler = (*found)["handler"].as_string();
  co_return handler == "skiff" ? std::string() : handler;
}

Task<Result<runtime::SandboxConfig>> PodWorker::describe_sandbox() {
  auto create_logs = [&options = ctx_.options, name = log_directory_name(pod_->root())] {
    return create_pod_logs(options, name);
  };
  SKIFF_CO_CHECK(co_await env_.blocking->run(std::move(create_logs)));
  auto read = [] { return sys::read_resolv_conf(); };
  const sys::ResolvConf host_dns = co_await env_.blocking->run(std::move(read));
  auto config = sandbox_config(pod_->root(), ctx_.options, sandbox_attempt_);
  if (!config) co_return config.error();
  PodDns dns = pod_dns(pod_->root(), ctx_.options, host_dns);
  config->dns = std::move(dns.config);
  if (!dns.omitted.empty()) {
    ctx_.events.event(*pod_, "Warning", "DNSConfigForming", std::move(dns.omitted));
  }
  auto handler = co_await runtime_handler();
  if (!handler) co_return handler.error();
  config->runtime_handler = std::move(*handler);
  co_return config;
}

// Prepares the pod's ResourceClaims.
Task<Result<void>> PodWorker::prepare_devices() {
  if (ctx_.claims == nullptr) co_return Result<void>();
  const ObjectPtr pod = pod_;
  const Result<void> prepared = co_await ctx_.claims->prepare(pod);
  if (!prepared) {
    ctx_.events.event(*pod, "Warning", "FailedPrepareDynamicResources",
                      "Failed to prepare dynamic resources: prepare dynamic resources: " +
                          prepared.error().message);
  }
  co_return prepared;
}

// Gives up a sandbox that has died or has no network. Until that succeeds its containers may still
// run, and its address is still allocated.
Task<Result<void>> PodWorker::retire_sandbox() {
  // A container that is interrupted here has not completed, even if it exits with 0.
  for (auto& [name, list] : instances_) {
    const auto status = instance(name, false);
    if (status && status->state == runtime::ContainerState::running &&
        runs_in_new_sandbox(pod_->root(), name, *status)) {
      list.back().replaced = true;
    }
  }
  co_await stop_all();
  const std::string old = sandbox_id_;
  if (ctx_.network != nullptr) {
    const Result<void> detached = co_await ctx_.network->detach(old);
    if (!detached) co_return detached;
  }
  SKIFF_CO_CHECK(co_await ctx_.runtime.stop_sandbox(old));
  sandbox_id_.clear();
  retired_.push_back(old);
  // The record of a completed container is what keeps it from running again.
  const auto unused = std::ranges::find_if(retired_, [this](const std::string& id) {
    return std::ranges::none_of(instances_, [&](const auto& entry) {
      const auto status = instance(entry.first, false);
      return status && status->sandbox_id == id;
    });
  });
  if (retired_.size() > 2 && unused != retired_.end()) {
    const std::string oldest = *unused;
    const Result<void> removed = co_await ctx_.runtime.remove_sandbox(oldest);
    if (removed) std::erase(retired_, oldest);
  }
  ctx_.events.event(*pod_, "Normal", "SandboxChanged",
                    "Pod sandbox changed, it will be killed and re-created.");
  ++sandbox_attempt_;
  pod_ip_.clear();
  second_pod_ip_.clear();
  co_return Result<void>();
}

Task<Result<void>> PodWorker::mount_volumes() {
  const TimePoint began = env_.clock->now();
  const Result<void> volumes =
      co_await ctx_.volumes.set_up(pod_, ctx_.sources(pod_ip_, second_pod_ip_));
  record_volume_mount(env_, began, volumes.has_value());
  if (!volumes) {
    if (exceeds_attach_limit(volumes.error())) {
      fail("VolumeAttachmentLimitExceeded", volumes.error().message);
      sync_trigger_.request();
    }
    // Attaching a volume, and a driver that starts together with the pod, take a moment.
    const bool early = volumes.error().code == Code::unavailable && sandbox_failures_ < 3;
    if (!early) ctx_.events.event(*pod_, "Warning", "FailedMount", volumes.error().message);
    co_return volumes.error();
  }
  start_volume_refresh();
  co_return Result<void>();
}

Task<Result<void>> PodWorker::create_sandbox() {
  if (!sandbox_id_.empty()) {
    const Result<void> retired = co_await retire_sandbox();
    if (!retired) {
      ctx_.events.event(*pod_, "Warning", "FailedKillPod",
                        "Failed to stop pod sandbox: " + retired.error().message);
      co_return retired;
    }
  }
  if (!volumes_ready_) SKIFF_CO_CHECK(co_await mount_volumes());
  SKIFF_CO_CHECK(co_await prepare_devices());
  const auto refuse = [&](const Error& error) {
    count_sandbox_error(env_, pod_->root());
    ctx_.events.event(*pod_, "Warning", "FailedCreatePodSandBox",
                      "Failed to create pod sandbox: " + error.message);
    return error;
  };
  if (!is_host_network(pod_->root()) && ctx_.network == nullptr) {
    co_return refuse({Code::unavailable,
                      "this node has no pod network (run skiff check); only pods with hostNetwork "
                      "can run here"});
  }
  auto config = co_await describe_sandbox();
  if (!config) co_return refuse(config.error());
  count_started_pod(env_, pod_->root());
  Task<Result<std::string>> running = ctx_.runtime.run_sandbox(std::move(*config));
  Result<std::string> id = co_await measure_runtime(env_, "run_podsandbox", std::move(running));
  if (!id) co_return refuse(id.error());
  sandbox_id_ = *id;
  if (is_host_network(pod_->root())) co_return Result<void>();
  const auto sandbox = ctx_.runtime.sandbox_status(sandbox_id_);
  const Result<network::Bandwidth> bandwidth = bandwidth_of(pod_->root());
  Result<network::PodAddress> address = Error{Code::unavailable, "the sandbox no longer exists"};
  if (sandbox && bandwidth) {
    const network::Sandbox created{sandbox_id_, sandbox->netns_path, *bandwidth, pod_};
    address = co_await ctx_.network->attach(created);
  } else if (sandbox) {
    address = bandwidth.error();
  }
  if (address) {
    const Result<void> safe = co_await guard(*address);
    if (!safe) address = safe.error();
  }
  if (!address) {
    // A sandbox that cannot be removed now is retired by the next attempt.
    const std::string failed = sandbox_id_;
    Result<void> removed = co_await ctx_.network->detach(failed);
    if (removed) removed = co_await ctx_.runtime.remove_sandbox(failed);
    if (removed) {
      sandbox_id_.clear();
      ++sandbox_attempt_;
    }
    co_return refuse(annotate(address.error(), "failed to set up pod network"));
  }
  set_address(*address);
  co_return Result<void>();
}

Task<TimePoint> PodWorker::start_all(std::vector<std::string> names) {
  TimePoint next = TimePoint::max();
  for (const std::string& name : names) {
    if (stopping()) break;
    const StartAttempt attempt = co_await start_container(name);
    if (attempt.started) {
      waiting_.erase(name);
      sync_trigger_.request();
    } else {
      next = std::min(next, attempt.retry_at);
      co_await yield();  // a failure may not have suspended
    }
  }
  co_return next;
}

// When a container that ended may run again; empty: now.
std::optional<TimePoint> PodWorker::restart_delay(const Value& container) {
  const std::string& name = container["name"].as_string();
  const auto last = instance(name, false);
  if (!last || last->state != runtime::ContainerState::exited) return std::nullopt;
  BackOff& back_off = back_off_[name];
  // A new image resets the backoff.
  if (last->config.image != container["image"].as_string()) back_off = {};
  const TimePoint now = env_.clock->now();
  if (back_off.for_id != last->id) {
    // A new end. How long ago it was only the calendar knows.
    const bool ran_long = last->started_at && last->finished_at &&
                          *last->finished_at - *last->started_at >= kBackoffReset;
    if (ran_long) back_off.count = 0;
    const Duration ago =
        last->finished_at ? Duration(env_.clock->wall() - *last->finished_at) : Duration(0);
    const Duration delay =
        back_off.count == 0
            ? Duration(0)
            : std::min<Duration>(kInitialBackOff * (1 << std::min(back_off.count - 1, 5)),
                                 kMaxBackOff);
    back_off.for_id = last->id;
    back_off.until = now + delay - std::clamp<Duration>(ago, Duration(0), delay);
    ++back_off.count;
    if (delay > Duration(0)) {
      const std::string what = "container=" + name + " pod=" + pod_label(pod_->root());
      set_waiting(name, "CrashLoopBackOff",
                  "back-off " + whole_seconds(delay) + " restarting failed " + what);
      ctx_.events.event(
          *pod_, "Warning", "BackOff",
          "Back-off restarting failed container " + name + " in pod " + pod_label(pod_->root()),
          container_field(pod_->root(), name));
    }
  }
  if (back_off.until <= now) return std::nullopt;
  return back_off.until;
}

Task<void> PodWorker::wait_stopping() {
  while (!stopping()) co_await changed_.wait();
}

// Returns the pull result, or nullopt if the pod starts terminating.
Task<std::optional<PullOutcome>> PodWorker::pull(std::string name) {
  if (co_await ctx_.puller.would_pull(pod_, name)) publish();  // it may take a while
  Task<PullOutcome> pulling = ctx_.puller.ensure(pod_, name);
  co_return co_await race_for(std::move(pulling), wait_stopping());
}

// The image that this container ran last. Using it without the registry gives the pod nothing that
// it was not allowed to pull.
Task<std::optional<runtime::Image>> PodWorker::last_image(std::string name) {
  const auto last = instance(name, false);
  const api::corev1::Container container(*find_container(pod_->root(), name));
  if (!last || last->config.image != container.image()) co_return std::nullopt;
  const std::string id = last->config.image_id;
  Result<runtime::Image> image = co_await ctx_.puller.find_local(id);
  if (!image) co_return std::nullopt;
  log::warn("kubelet", "the registry is unreachable; using the image that the container ran last",
            {{"pod", pod_->key().to_string()}, {"container", name}});
  co_return std::move(*image);
}

// Images that the container mounts as volumes; empty when all are there.
Task<std::optional<PullError>> PodWorker::pull_image_volumes(std::string name) {
  const ObjectPtr pod = pod_;
  for (const Value& m : (*find_container(pod->root(), name))["volumeMounts"].items()) {
    const std::string volume = m["name"].as_string();
    const Value* found = find_named((*pod)["spec"]["volumes"], volume);
    if (found == nullptr || !found->has("image")) continue;
    Task<PullOutcome> pulling = ctx_.puller.ensure_volume(pod, name, volume);
    const auto outcome = co_await race_for(std::move(pulling), wait_stopping());
    if (!outcome) co_return PullError{"ContainerCreating", "", TimePoint::max()};
    if (!outcome->image) co_return outcome->problem;
    const std::string id = outcome->image->id;
    std::vector<std::string> layers = outcome->image->layers;
    const Result<void> mounted =
        co_await ctx_.volumes.mount_image(pod, volume, id, std::move(layers));
    if (!mounted) {
      co_return PullError{"CreateContainerError", mounted.error().message, env_.clock->now() + 10s};
    }
    image_volumes_[volume] = id;
  }
  co_return std::nullopt;
}

Task<PodWorker::StartAttempt> PodWorker::start_container(std::string name) {
  StartAttempt result;
  const Value* container = find_container(pod_->root(), name);
  if (container == nullptr) {
    result.retry_at = TimePoint::max();
    co_return result;
  }
  if (const auto later = restart_delay(*container)) {
    result.retry_at = *later;
    co_return result;
  }
  std::optional<PullOutcome> outcome = co_await pull(name);
  if (!outcome) co_return result;
  if (!outcome->image && outcome->problem.unreachable && ctx_.options.autonomous) {
    outcome->image = co_await last_image(name);
  }
  if (!outcome->image) {
    set_waiting(name, outcome->problem.reason, outcome->problem.message);
    result.retry_at = outcome->problem.retry_at;
    co_return result;
  }
  if (auto problem = co_await pull_image_volumes(name)) {
    set_waiting(name, problem->reason, problem->message);
    result.retry_at = problem->retry_at;
    co_return result;
  }
  runtime::Image image = std::move(*outcome->image);
  const auto before = instance(name, false);
  const Result<void> launched = co_await launch(name, std::move(image));
  result.started = launched.has_value();
  if (!launched) result.retry_at = env_.clock->now() + 10s;
  // A container that exits immediately is handled like any other exited container.
  const auto now = instance(name, false);
  const bool created = now && (!before || before->id != now->id);
  if (!launched && created && now->state == runtime::ContainerState::exited) {
    result.retry_at = env_.clock->now();
    sync_trigger_.request();
  }
  co_return result;
}

Error PodWorker::start_failed(const std::string& name, const char* reason, const Error& error) {
  count_container_error(env_, pod_->root(), name, reason);
  set_waiting(name, reason, error.message);
  ctx_.events.event(*pod_, "Warning", "Failed", "Error: " + error.message,
                    container_field(pod_->root(), name));
  return error;
}

Task<Result<void>> PodWorker::launch(std::string name, runtime::Image image) {
  const ObjectPtr pod = pod_;  // a newer state may take its place at every co_await
  const auto refuse = [&](const char* reason, const Error& error) {
    return start_failed(name, reason, error);
  };
  EnvironmentSources sources = ctx_.sources(pod_ip_, second_pod_ip_);
  sources.max_bytes = environments_.reserve(name);
  auto building = make_environment(pod, name, std::move(sources), &ctx_.objects);
  Result<Environment> environment = co_await std::move(building);
  if (!environment) co_return refuse("CreateContainerConfigError", environment.error());
  const Value& container = *find_container(pod->root(), name);
  auto config = container_config(pod->root(), container, image, *environment);
  if (!config) co_return refuse("CreateContainerConfigError", config.error());
  environments_.set_used(name, process_bytes(*config));
  auto mounts = ctx_.volumes.mounts(pod->root(), container, *environment);
  if (!mounts) co_return refuse("CreateContainerConfigError", mounts.error());
  auto& list = instances_[name];
  const int attempt = list.empty() ? 0 : list.back().attempt + 1;
  auto extra = co_await extra_mounts(name, attempt);
  if (!extra) co_return refuse("CreateContainerError", extra.error());
  config->mounts = std::move(*mounts);
  for (runtime::Mount& m : *extra) config->mounts.push_back(std::move(m));
  auto devices = ctx_.volumes.devices(pod->root(), container);
  if (!devices) co_return refuse("CreateContainerConfigError", devices.error());
  config->devices.insert(config->devices.end(), devices->begin(), devices->end());
  if (ctx_.devices != nullptr) {
    const auto edits = co_await ctx_.devices->allocate(pod, name);
    if (!edits) co_return refuse("CreateContainerConfigError", edits.error());
    edits->apply(*config);
  }
  if (ctx_.claims != nullptr) {
    const auto edits = co_await ctx_.claims->edits(pod, name);
    if (!edits) co_return refuse("CreateContainerConfigError", edits.error());
    edits->apply(*config);
  }
  config->log_max_bytes = static_cast<std::uint64_t>(ctx_.options.log_max_bytes);
  config->log_max_files = static_cast<std::uint32_t>(ctx_.options.log_max_files);
  config->attempt = static_cast<std::uint32_t>(attempt);
  for (const Value& m : container["volumeMounts"].items()) {
    const auto volume = image_volumes_.find(m["name"].as_string());
    if (volume != image_volumes_.end()) config->volume_images.push_back(volume->second);
  }
  if (const std::string& target = container["targetContainerName"].as_string(); !target.empty()) {
    if (const auto status = instance(target, false)) config->process_target = status->id;
  }
  config->log_path = container_log_name(name, attempt);
  Task<Result<void>> running = create_and_start(pod, std::move(*config));
  co_return co_await std::move(running);
}

Task<void> PodWorker::report_blocked(std::string name) {
  co_await env_.clock->sleep_for(kSlowStart);
  ctx_.events.event(*pod_, "Warning", "SlowContainerStart",
                    "The container has not started after " + whole_seconds(kSlowStart) +
                        "; the file system of a volume may be slow or not responding",
                    container_field(pod_->root(), name));
  if (!stopping()) publish();
  co_await wait_stopping();
}

template <class T>
Task<Result<T>> PodWorker::unless_blocked(std::string name, Task<Result<T>> call) {
  Task<void> reporting = report_blocked(name);
  std::optional<Result<T>> result = co_await race_for(std::move(call), std::move(reporting));
  if (!result) co_return Error{Code::canceled, "the pod was stopped before the container started"};
  co_return std::move(*result);
}

Task<Result<void>> PodWorker::create_and_start(ObjectPtr pod, runtime::ContainerConfig config) {
  const std::string name = config.name;
  const int attempt = static_cast<int>(config.attempt);
  const Value& container = *find_container(pod->root(), name);
  const auto refuse = [&](const char* reason, const Error& error) {
    return start_failed(name, reason, error);
  };
  VolumeManager::Lock lock = co_await ctx_.volumes.lock(pod->uid());
  const Result<void> prepared = co_await ctx_.volumes.prepare_mounts(pod, &config);
  if (!prepared) co_return refuse("CreateContainerError", prepared.error());
  auto creating =
      unless_blocked(name, ctx_.runtime.create_container(sandbox_id_, std::move(config)));
  Result<std::string> id = co_await measure_runtime(env_, "create_container", std::move(creating));
  if (!id) {
    // Where a subPath leads shows only now, and is a fault of the pod's.
    const bool sub_path = id.error().message.find("subPath") != std::string::npos;
    co_return refuse(sub_path ? "CreateContainerConfigError" : "CreateContainerError", id.error());
  }
  const std::string path = container_field(pod->root(), name);
  ctx_.events.event(*pod_, "Normal", "Created", "Container created", path);
  const std::string container_id = *id;
  instances_[name].push_back({container_id, attempt});
  in_effect_[name] = container["resources"];
  auto starting = unless_blocked(name, ctx_.runtime.start_container(container_id));
  const Result<void> started =
      co_await measure_runtime(env_, "start_container", std::move(starting));
  lock.reset();
  count_started_container(env_, pod->root(), name);
  co_await link_log(name);
  co_await prune_instances(name);
  if (!started) co_return refuse("RunContainerError", started.error());
  ctx_.events.event(*pod_, "Normal", "Started", "Container started", path);
  if (container["lifecycle"].has("postStart")) co_await run_post_start(pod, name, container_id);
  co_return Result<void>();
}

}  // namespace skiff::kubelet
