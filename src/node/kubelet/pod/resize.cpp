#include "pod/resize.hpp"

#include <fmt/format.h>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/conditions.hpp"

namespace skiff::kubelet {
namespace {

constexpr Duration kResizeRetryDelay = 5s;

// The members of an allocation's checkpoint, which is not an API object.
constexpr const char* kPodLevelKey = "pod";
constexpr const char* kByContainerKey = "containers";
constexpr const char* kResizingKey = "resizing";  // the generation that is being actuated

PodRequirements requirements_in_spec(corev1::PodSpec spec) {
  PodRequirements out;
  if (spec.has_resources()) out.pod.emplace(spec.resources());
  for (const auto list : {spec.containers(), spec.init_containers()}) {
    for (const auto c : list) out.containers.emplace(c.name(), c.resources());
  }
  return out;
}

PodPtr with_requirements(corev1::Pod pod, const PodRequirements& requirements) {
  api::Document<corev1::Pod> out(pod);
  const auto spec = out.edit().spec().set_resources(requirements.pod);
  for (const auto list : {spec.containers(), spec.init_containers()}) {
    for (const auto c : list.items()) {
      const auto entry = requirements.containers.find(c.view().name());
      if (entry != requirements.containers.end()) c.set_resources(entry->second);
    }
  }
  return PodPtr(api::Object::make(std::move(out).release()));
}

// A status also has inherited amounts and totals. No resize removes an amount, so those that the
// spec lacks were never in it.
Requirements only_in_spec(corev1::ResourceRequirements reported,
                          corev1::ResourceRequirements spec) {
  Requirements out = reported.is_set() ? Requirements(reported) : Requirements();
  for (const auto [name, amount] : reported.requests()) {
    if (!spec.requests().contains(name)) out.edit().requests().erase(name);
  }
  for (const auto [name, amount] : reported.limits()) {
    if (!spec.limits().contains(name)) out.edit().limits().erase(name);
  }
  if (out->requests().empty()) out.edit().clear_requests();
  if (out->limits().empty()) out.edit().clear_limits();
  return out;
}

// The allocation as far as the pod's status shows it. It applies until the checkpoint is read, and
// to pods without one, such as those of 0.1.0.
PodRequirements reported_requirements(corev1::Pod pod) {
  PodRequirements out = requirements_in_spec(pod.spec());
  const auto status = pod.status();
  for (const auto list : {status.container_statuses(), status.init_container_statuses()}) {
    for (const auto reported : list) {
      const auto it = out.containers.find(reported.name());
      if (it == out.containers.end() || !reported.allocated_resources().is_set()) continue;
      const Requirements own = only_in_spec(reported.resources(), *it->second);
      const auto resources = it->second.edit().set_requests(reported.allocated_resources());
      if (const auto limits = own->limits(); limits.is_set()) {
        resources.set_limits(limits);
      } else {
        resources.clear_limits();
      }
    }
  }
  if (!out.pod || !status.has_resources() || status.resources() == pod.spec().resources())
    return out;
  const auto is_total = [&](const std::optional<Requirements>& pod_level) {
    const PodPtr with = with_requirements(pod, {pod_level, out.containers});
    return total_requirements(*with) == Requirements(status.resources());
  };
  if (is_total(out.pod)) return out;
  // The resize that is pending may be one that adds pod-level resources.
  if (is_total(std::nullopt)) {
    out.pod.reset();
  } else {
    out.pod = only_in_spec(status.resources(), pod.spec().resources());
  }
  return out;
}

bool same_cgroup_limits(const runtime::Resources& a, const runtime::Resources& b) {
  return a.cpu_shares == b.cpu_shares && a.cpu_quota_us == b.cpu_quota_us &&
         a.memory_limit_bytes == b.memory_limit_bytes;
}

// Returns true if resizePolicy requires a restart for this change. Cgroups show neither the memory
// request nor very small amounts of CPU, so the previous values in `actuated` count too.
bool needs_restart(corev1::Container container, const PodRequirements& actuated,
                   const runtime::Resources& current, const runtime::Resources& desired) {
  const auto previous = actuated.containers.find(container.name());
  const auto now = container.resources();
  const auto before = previous != actuated.containers.end() ? *previous->second : now;
  return std::ranges::any_of(container.resize_policy(), [&](corev1::ContainerResizePolicy policy) {
    const auto& name = policy.resource_name();
    const bool in_cgroup = name == "cpu" ? current.cpu_shares != desired.cpu_shares ||
                                               current.cpu_quota_us != desired.cpu_quota_us
                                         : current.memory_limit_bytes != desired.memory_limit_bytes;
    return policy.restart_policy() == corev1::ResourceResizeRestartPolicy::kRestartContainer &&
           (in_cgroup || before.requests()[name] != now.requests()[name] ||
            before.limits()[name] != now.limits()[name]);
  });
}

// The higher of each pair of limits, where zero means unlimited.
runtime::Resources max_limits(const runtime::Resources& a, const runtime::Resources& b) {
  const auto limit = [](std::int64_t x, std::int64_t y) { return x && y ? std::max(x, y) : 0; };
  runtime::Resources out = b;
  out.cpu_shares = std::max(a.cpu_shares, b.cpu_shares);
  out.cpu_quota_us = limit(a.cpu_quota_us, b.cpu_quota_us);
  out.memory_limit_bytes = limit(a.memory_limit_bytes, b.memory_limit_bytes);
  return out;
}

bool lowers_memory_limit(const runtime::Resources& current, const runtime::Resources& desired) {
  return max_limits(current, desired).memory_limit_bytes != desired.memory_limit_bytes;
}

Result<void> check_memory_limit(const std::string& subject, const runtime::Resources& desired,
                                const runtime::Usage& usage) {
  if (std::cmp_less(usage.memory_working_set, desired.memory_limit_bytes)) return {};
  return Error{Code::conflict,
               fmt::format("cannot decrease memory limits: attempting to set {} memory limit ({}) "
                           "below current usage ({})",
                           subject, desired.memory_limit_bytes, usage.memory_working_set)};
}

}  // namespace

void PodResize::record_event(corev1::Pod pod, std::int64_t generation, const char* reason,
                             const std::string& what, const std::string& error) const {
  // Upstream's summary: the containers of a PodSpec, and two more members.
  constexpr const char* kGenerationKey = "generation";
  constexpr const char* kErrorKey = "error";
  Value summary;
  const auto lists = api::edit<corev1::PodSpec>(summary);
  for (const auto c : pod.spec().init_containers()) {
    lists.init_containers().add().set_name(c.name()).set_resources(c.resources());
  }
  for (const auto c : pod.spec().containers()) {
    lists.containers().add().set_name(c.name()).set_resources(c.resources());
  }
  summary.set(kGenerationKey, generation);
  if (!error.empty()) summary.set(kErrorKey, error);
  pod_.event(error.empty() ? "Normal" : "Warning", reason, what + ": " + api::to_json(summary));
}

void PodResize::update(PodPtr desired) {
  // A resize that is still pending gets another Event.
  if (desired->generation() != desired_->generation()) missing_.clear();
  desired_ = std::move(desired);
  allocate();
}

void PodResize::admit() {
  admitted_ = true;
  // A resize that does not fit leaves the pod with this.
  if (!pod_.stopping()) ctx_.allocations.reserve_resources(pod_->uid(), requests_of(*pod_));
  allocate();
}

ContainerRecords::Allocation PodResize::checkpoint() const {
  // No resize changes the QoS class.
  if (!admitted_ || api::qos_class(*pod_) == "BestEffort") return {};
  Value containers = Value::object();
  for (const auto& [name, resources] : allocated_->containers)
    containers.set(name, resources.json());
  Value out = Value::object();
  out.set(kByContainerKey, std::move(containers));
  if (allocated_->pod) out.set(kPodLevelKey, allocated_->pod->json());
  if (status_.in_progress) out.set(kResizingKey, *status_.in_progress);
  return {std::move(out), status_.in_progress.has_value()};
}

void PodResize::restore(const Value& checkpoint) {
  if (!checkpoint.has(kByContainerKey)) return;
  allocate();
  for (auto& [name, resources] : allocated_->containers)
    resources = Requirements(checkpoint[kByContainerKey][name]);
  allocated_->pod.reset();
  if (checkpoint.has(kPodLevelKey)) allocated_->pod.emplace(checkpoint[kPodLevelKey]);
  if (checkpoint.has(kResizingKey)) resume(checkpoint[kResizingKey].as_int());
  allocate();
}

void PodResize::resume(std::int64_t generation) {
  status_.in_progress = generation;
  const auto status = desired_->status();
  if (status.has_resources()) actuated_.pod.emplace(status.resources());
  const api::ContainersByName containers(desired_->spec());
  for (const auto list : container_status_lists(status)) {
    for (const auto c : list) {
      if (!c.has_resources()) continue;
      const auto spec = containers[c.name()].resources();
      actuated_.containers.emplace(c.name(), only_in_spec(c.resources(), spec));
    }
  }
}

void PodResize::allocate() {
  if (!allocated_) {
    allocated_ = reported_requirements(*desired_);
    const auto unfinished = api::find_condition(desired_->status(), "PodResizeInProgress");
    if (unfinished.is_set()) resume(unfinished.observed_generation());
  }
  PodRequirements requested = requirements_in_spec(desired_->spec());
  const bool resized = requested != *allocated_;
  const auto& uid = desired_->uid();
  const bool was_pending = !std::exchange(missing_, {}).empty();
  status_.pending_message.clear();
  if (resized && !admitted_) {
    // Pod admission checks whether the previous allocation fits.
    pod_.replace(with_requirements(*desired_, *allocated_));
    return;
  }
  const ResourceAmounts desired = requests_of(*desired_);
  std::vector<AllocationManager::Shortage> shortages;
  if (resized) shortages = ctx_.allocations.shortages(uid, desired, nullptr);
  if (shortages.empty()) {
    if (resized) {
      // The status shows the previous resources until the cgroups have changed.
      if (!actuated_.pod) actuated_.pod = total_requirements(*pod_);
      actuated_.containers.insert(allocated_->containers.begin(), allocated_->containers.end());
      allocated_ = std::move(requested);
      status_.in_progress = desired_->generation();
      status_.error.clear();
      record_event(*desired_, desired_->generation(), "ResizeStarted", "Pod resize started");
    }
    pod_.replace(desired_);
    if (admitted_ && !pod_.stopping() && !api::is_pod_terminal(*pod_)) {
      ctx_.allocations.reserve_resources(uid, desired);
    }
    return;
  }
  for (const auto& shortage : shortages) missing_[shortage.resource] = shortage.missing;
  status_.pending_message = shortages.front().message;
  pod_.replace(with_requirements(*desired_, *allocated_));
  ctx_.allocations.wait_for_capacity(uid, desired_->spec().priority(),
                                     api::qos_class(*desired_) == "Guaranteed");
  if (!was_pending) {
    record_event(*desired_, desired_->generation(), "ResizeDeferred",
                 "Pod resize OutOf" + shortages.front().resource, status_.pending_message);
  }
}

void PodResize::set_actuated(corev1::Container container) {
  actuated_.containers.insert_or_assign(container.name(), Requirements(container.resources()));
}

// A limit below current usage would cause an immediate OOM kill on cgroup v2. The pod can use more
// than each of its containers, so both are checked.
Task<Result<void>> PodResize::check_memory_in_use(std::vector<std::string> names) {
  const std::string sandbox = sandbox_.id();
  for (const std::string& name : names) {
    const corev1::Container container = pod_.container(name);
    const auto instance = containers_.newest(name);
    if (!container.is_set() || !instance) continue;
    const runtime::Resources desired = container_limits(*pod_, container);
    if (!lowers_memory_limit(instance->config.resources, desired)) continue;
    SKIFF_CO_TRY(const auto usages,
                 co_await ctx_.runtime.container_stats(
                     sandbox, runtime::StatsDetail::cpu_and_memory, runtime::LayerSizes::omitted));
    const auto entry =
        std::ranges::find(usages, instance->id, &runtime::ContainerUsage::container_id);
    if (entry == usages.end()) continue;  // it has exited
    SKIFF_CO_CHECK(check_memory_limit("container \"" + name + "\"", desired, entry->usage));
  }
  const auto sandbox_status = ctx_.runtime.sandbox_status(sandbox);
  const runtime::Resources desired = pod_resources(*pod_);
  if (!sandbox_status || !lowers_memory_limit(sandbox_status->config.resources, desired))
    co_return Result<void>();
  auto pods = co_await ctx_.runtime.sandbox_stats(std::vector(1, sandbox),
                                                  runtime::StatsDetail::cpu_and_memory);
  SKIFF_CO_TRY(const runtime::Usage usage, std::move(pods.front()));
  co_return check_memory_limit("pod", desired, usage);
}

// The pod's cgroup is never tighter than its containers' while they change.
Task<Result<void>> PodResize::update_cgroups(runtime::Resources pod_limits,
                                             std::vector<std::string> names) {
  const std::string sandbox = sandbox_.id();
  SKIFF_CO_TRY(const auto sandbox_status, ctx_.runtime.sandbox_status(sandbox));
  const runtime::Resources interim = max_limits(sandbox_status.config.resources, pod_limits);
  SKIFF_CO_CHECK(co_await ctx_.runtime.update_sandbox_resources(sandbox, interim));
  for (const std::string& name : names) {
    const PodPtr pod = pod_.ptr();
    const corev1::Container container = pod_.container(name);
    const auto instance = containers_.newest(name);
    if (!container.is_set() || !instance) continue;
    const std::string id = instance->id;
    const runtime::Resources desired = container_resources(*pod, container);
    SKIFF_CO_CHECK(co_await ctx_.runtime.update_container_resources(id, desired));
    set_actuated(container);
  }
  co_return co_await ctx_.runtime.update_sandbox_resources(sandbox, pod_limits);
}

Task<Result<bool>> PodResize::apply(Observed observed) {
  bool complete = true;
  std::vector<std::string> changed;
  std::vector<Kill> kills;
  for (const auto list : {pod_->spec().containers(), pod_->spec().init_containers()}) {
    for (const auto c : list) {
      const auto instance = containers_.newest(c.name());
      if (!instance || instance->state != runtime::ContainerState::running) continue;
      const runtime::Resources desired = container_limits(*pod_, c);
      if (is_starting_sidecar(*pod_, c, observed)) {
        const auto known = actuated_.containers.find(c.name());
        complete = complete && same_cgroup_limits(instance->config.resources, desired) &&
                   (known == actuated_.containers.end() ||
                    known->second->requests() == c.resources().requests());
      } else if (needs_restart(c, actuated_, instance->config.resources, desired)) {
        kills.push_back({c.name(), instance->id, Kill::Reason::resized});
      } else if (same_cgroup_limits(instance->config.resources, desired)) {
        set_actuated(c);
      } else {
        changed.push_back(c.name());
      }
    }
  }
  // These come first, because their old limits would keep the pod's from shrinking.
  if (!kills.empty()) {
    co_await stopper_.kill(std::move(kills));
    pod_.sync_trigger().request();
  }
  runtime::Resources pod_limits = pod_resources(*pod_);
  const auto sandbox = ctx_.runtime.sandbox_status(sandbox_.id());
  if (sandbox && !complete) pod_limits = max_limits(sandbox->config.resources, pod_limits);
  const bool pod_changes = sandbox && !same_cgroup_limits(sandbox->config.resources, pod_limits);
  if (!changed.empty() || pod_changes) {
    SKIFF_CO_CHECK(co_await check_memory_in_use(changed));
    SKIFF_CO_CHECK(co_await update_cgroups(pod_limits, changed));
  }
  co_return complete;
}

Task<TimePoint> PodResize::actuate(Observed observed) {
  const std::int64_t generation = *status_.in_progress;
  const Result<bool> done = co_await apply(std::move(observed));
  // A resize that was allocated meanwhile has requested another sync.
  if (status_.in_progress != generation) co_return TimePoint::max();
  if (done) {
    status_.error.clear();
    if (!*done) co_return TimePoint::max();
    status_.in_progress.reset();
    actuated_.pod.reset();
    record_event(*pod_, generation, "ResizeCompleted", "Pod resize completed");
    co_return TimePoint::max();
  }
  if (status_.error != done.error().message) {
    status_.error = done.error().message;
    record_event(*pod_, generation, "ResizeError", "Pod resize error", status_.error);
  }
  co_return ctx_.env.clock->now() + kResizeRetryDelay;
}

}  // namespace skiff::kubelet
