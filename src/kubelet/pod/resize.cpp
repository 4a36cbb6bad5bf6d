// In-place pod resize (KEP-1287): allocates the resources that the spec requests, then updates the
// cgroups.
#include <fmt/format.h>

#include "pod/resources.hpp"
#include "pod/worker.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/views/core.hpp"

namespace skiff::kubelet {
namespace {

constexpr Duration kResizeRetryDelay = 5s;
constexpr const char* kLists[] = {"containers", "initContainers"};

// Resources by container name; "" is the pod's own.
Value resources_by_name(const Value& pod) {
  Value out = Value::object();
  if (pod["spec"]["resources"].is_object()) out.set("", pod["spec"]["resources"]);
  for (const char* list : kLists) {
    for (const Value& c : pod["spec"][list].items()) {
      out.set(c["name"].as_string(), c["resources"]);
    }
  }
  return out;
}

// Recovers the allocated resources from the pod's status after a kubelet restart.
Value reported_resources(const Value& pod) {
  Value out = resources_by_name(pod);
  const Value of_pod = pod["status"]["resources"];
  if (out.has("") && of_pod.is_object()) out.set("", of_pod);
  // A resize that adds pod-level resources may be pending.
  if (of_pod.is_null() && pod["status"].has("allocatedResources")) out.erase("");
  for (const char* list : {"containerStatuses", "initContainerStatuses"}) {
    for (const Value& status : pod["status"][list].items()) {
      Value* mine = out.find(status["name"].as_string());
      if (mine == nullptr || !status["allocatedResources"].is_object()) continue;
      mine->set("requests", status["allocatedResources"]);
      const Value& limits = status["resources"]["limits"];
      if (limits.is_object()) {
        mine->set("limits", limits);
      } else {
        mine->erase("limits");
      }
    }
  }
  return out;
}

ObjectPtr with_resources(const ObjectPtr& pod, const Value& given) {
  Value root = pod->root();
  Value& spec = root.member("spec");
  if (given.has("")) {
    spec.set("resources", given[""]);
  } else {
    spec.erase("resources");
  }
  for (const char* list : kLists) {
    Value* containers = spec.find(list);
    if (containers == nullptr) continue;
    for (Value& c : containers->mutable_items()) {
      if (const Value* own = given.find(c["name"].as_string())) c.set("resources", *own);
    }
  }
  return api::Object::make(std::move(root));
}

bool same_cgroup_limits(const runtime::Resources& a, const runtime::Resources& b) {
  return a.cpu_shares == b.cpu_shares && a.cpu_quota_us == b.cpu_quota_us &&
         a.memory_limit_bytes == b.memory_limit_bytes;
}

// Returns true if resizePolicy requires a restart for this change. The memory request is not in any
// cgroup, so `had` gives its previous value, if known.
bool restarts(const Value& container, const Value& had, const runtime::Resources& now,
              const runtime::Resources& wanted) {
  const bool cpu = now.cpu_shares != wanted.cpu_shares || now.cpu_quota_us != wanted.cpu_quota_us;
  const bool memory = now.memory_limit_bytes != wanted.memory_limit_bytes ||
                      (had.is_object() &&
                       had["requests"]["memory"] != container["resources"]["requests"]["memory"]);
  for (const Value& policy : container["resizePolicy"].items()) {
    const std::string& resource = policy["resourceName"].as_string();
    const bool concerned = (cpu && resource == "cpu") || (memory && resource == "memory");
    if (concerned && policy["restartPolicy"].as_string() == "RestartContainer") return true;
  }
  return false;
}

// Limits that hold both before and after: zero is none.
runtime::Resources looser(const runtime::Resources& a, const runtime::Resources& b) {
  const auto limit = [](std::int64_t x, std::int64_t y) { return x && y ? std::max(x, y) : 0; };
  runtime::Resources out = b;
  out.cpu_shares = std::max(a.cpu_shares, b.cpu_shares);
  out.cpu_quota_us = limit(a.cpu_quota_us, b.cpu_quota_us);
  out.memory_limit_bytes = limit(a.memory_limit_bytes, b.memory_limit_bytes);
  return out;
}

bool lowers_memory_limit(const runtime::Resources& now, const runtime::Resources& wanted) {
  return looser(now, wanted).memory_limit_bytes != wanted.memory_limit_bytes;
}

Result<void> check_memory_limit(const std::string& of, const runtime::Resources& wanted,
                                const runtime::Usage& usage) {
  if (std::cmp_less(usage.memory_working_set, wanted.memory_limit_bytes)) return {};
  return Error{Code::conflict,
               fmt::format("attempting to set {} memory limit ({}) below current usage ({})", of,
                           wanted.memory_limit_bytes, usage.memory_working_set)};
}

}  // namespace

void PodWorker::set_resize_status(const char* type, const char* reason, const std::string& what,
                                  const std::string& error) {
  Value summary = Value::object();
  for (const char* list : {"initContainers", "containers"}) {
    for (const Value& c : (*wanted_)["spec"][list].items()) {
      summary.member(list).push_back(
          Value::object({{"name", c["name"]}, {"resources", c["resources"]}}));
    }
  }
  summary.set("generation", wanted_->generation());
  if (!error.empty()) summary.set("error", error);
  ctx_.events.event(*pod_, type, reason, what + ": " + api::to_json(summary));
}

void PodWorker::allocate() {
  if (given_.is_null()) given_ = reported_resources(wanted_->root());
  const Value requested = resources_by_name(wanted_->root());
  const std::string& uid = wanted_->uid();
  const std::string before = resize_.pending_reason;
  resize_.pending_reason.clear();
  resize_.pending_message.clear();
  if (requested != given_ && !admitted_) {
    // Pod admission checks whether it fits.
    pod_ = with_resources(wanted_, given_);
    return;
  }
  const Amounts wanted = requests_of(wanted_->root());
  const AllocationManager::AdmitResult response = requested == given_
                                                      ? AllocationManager::AdmitResult{}
                                                      : ctx_.allocations.try_allocate(uid, wanted);
  if (response.kind == AllocationManager::AdmitResult::Kind::fits) {
    if (requested != given_) {
      // The status shows the previous resources until the cgroups have changed.
      for (const auto& [name, had] : given_.members()) in_effect_.emplace(name, had);
      given_ = requested;
      resize_.in_progress = true;
      resize_.error.clear();
      set_resize_status("Normal", "ResizeStarted", "Pod resize started", "");
    }
    pod_ = wanted_;
    if (admitted_ && !stopping() && !terminal_in_api())
      ctx_.allocations.reserve_resources(uid, wanted);
    return;
  }
  const bool never = response.kind == AllocationManager::AdmitResult::Kind::never;
  resize_.pending_reason = never ? "Infeasible" : "Deferred";
  resize_.pending_message = response.message;
  pod_ = with_resources(wanted_, given_);
  if (!never) {
    ctx_.allocations.wait_for_capacity(uid, api::corev1::Pod(wanted_->root()).spec().priority(),
                                       api::qos_class(wanted_->root()) == "Guaranteed");
  }
  if (before != resize_.pending_reason) {
    set_resize_status("Warning", never ? "ResizeInfeasible" : "ResizeDeferred",
                      "Pod resize " + resize_.pending_reason, response.message);
  }
}

void PodWorker::try_resize() {
  if (resize_.pending_reason.empty() || stopping()) return;
  allocate();
  request_sync();
}

// A limit below current usage would cause an immediate OOM kill on cgroup v2. The pod can use more
// than each of its containers, so both are checked.
Task<Result<void>> PodWorker::check_memory_in_use(std::vector<std::string> names) {
  const std::string sandbox = sandbox_id_;
  for (const std::string& name : names) {
    const Value* container = find_container(pod_->root(), name);
    const auto status = instance(name, false);
    if (container == nullptr || !status) continue;
    const runtime::Resources wanted = container_resources(pod_->root(), *container);
    if (!lowers_memory_limit(status->config.resources, wanted)) continue;
    const std::string id = status->id;
    SKIFF_CO_TRY(const auto usages, co_await ctx_.runtime.container_stats(sandbox));
    const auto own = std::ranges::find(usages, id, &runtime::ContainerUsage::container_id);
    if (own == usages.end()) continue;  // it has exited
    SKIFF_CO_CHECK(check_memory_limit("container \"" + name + "\"", wanted, own->usage));
  }
  const auto now = ctx_.runtime.sandbox_status(sandbox);
  const runtime::Resources wanted = pod_resources(pod_->root());
  if (!now || !lowers_memory_limit(now->config.resources, wanted)) co_return Result<void>();
  SKIFF_CO_TRY(const runtime::Usage usage, co_await ctx_.runtime.sandbox_stats(sandbox));
  co_return check_memory_limit("pod", wanted, usage);
}

// The pod's group is never tighter than its containers' while they change.
Task<Result<void>> PodWorker::set_resources(runtime::Resources of_pod,
                                            std::vector<std::string> names) {
  const std::string sandbox = sandbox_id_;
  const auto now = ctx_.runtime.sandbox_status(sandbox);
  if (!now) co_return now.error();
  const runtime::Resources between = looser(now->config.resources, of_pod);
  SKIFF_CO_CHECK(co_await ctx_.runtime.update_sandbox_resources(sandbox, between));
  for (const std::string& name : names) {
    const Value* container = find_container(pod_->root(), name);
    const auto status = instance(name, false);
    if (container == nullptr || !status) continue;
    const std::string id = status->id;
    const runtime::Resources wanted = container_resources(pod_->root(), *container);
    const Value shown = (*container)["resources"];
    SKIFF_CO_CHECK(co_await ctx_.runtime.update_container_resources(id, wanted));
    in_effect_[name] = shown;
  }
  co_return co_await ctx_.runtime.update_sandbox_resources(sandbox, of_pod);
}

// Updates the cgroups to the pod's allocation. Containers that need a restart are stopped, and the
// next sync starts them.
Task<Result<void>> PodWorker::apply_resources() {
  std::vector<std::string> changed;
  std::vector<Kill> kills;
  for (const char* list : kLists) {
    for (const Value& c : (*pod_)["spec"][list].items()) {
      const std::string& name = c["name"].as_string();
      const auto status = instance(name, false);
      if (!status || status->state != runtime::ContainerState::running) continue;
      const runtime::Resources wanted = container_resources(pod_->root(), c);
      const Value had = in_effect_.contains(name) ? in_effect_[name] : Value();
      if (restarts(c, had, status->config.resources, wanted)) {
        kills.push_back({name, status->id, Kill::Reason::resized});
      } else if (same_cgroup_limits(status->config.resources, wanted)) {
        in_effect_[name] = c["resources"];
      } else {
        changed.push_back(name);
      }
    }
  }
  // First, for their old limits would keep the pod's from shrinking.
  if (!kills.empty()) {
    co_await kill(std::move(kills));
    sync_trigger_.request();
  }
  const runtime::Resources of_pod = pod_resources(pod_->root());
  const auto sandbox = ctx_.runtime.sandbox_status(sandbox_id_);
  const bool pod_changes = sandbox && !same_cgroup_limits(sandbox->config.resources, of_pod);
  if (!changed.empty() || pod_changes) {
    SKIFF_CO_CHECK(co_await check_memory_in_use(changed));
    SKIFF_CO_CHECK(co_await set_resources(of_pod, changed));
  }
  co_return Result<void>();
}

Task<TimePoint> PodWorker::actuate() {
  if (!resize_.in_progress) co_return TimePoint::max();
  const Result<void> done = co_await apply_resources();
  if (done) {
    resize_.in_progress = false;
    resize_.error.clear();
    if (const Value& own = (*pod_)["spec"]["resources"]; own.is_object()) in_effect_[""] = own;
    set_resize_status("Normal", "ResizeCompleted", "Pod resize completed", "");
    co_return TimePoint::max();
  }
  if (resize_.error != done.error().message) {
    resize_.error = done.error().message;
    set_resize_status("Warning", "ResizeError", "Pod resize error", resize_.error);
  }
  co_return env_.clock->now() + kResizeRetryDelay;
}

}  // namespace skiff::kubelet
