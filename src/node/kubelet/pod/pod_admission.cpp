// The pod worker's decision whether this node runs a pod. The order of the checks determines the
// reason that a rejected pod shows.
#include "common/node_policy.hpp"
#include "pod/worker.hpp"
#include "skiff/api/client/resource.hpp"

namespace skiff::kubelet {
namespace {

// After a reboot, the Node has taints and lacks devices for a while. That must not fail its pods.
bool is_first_admission(corev1::Pod pod) {
  return !is_static_uid(pod.uid()) && pod.status().start_time().empty();
}

// Counts as the scheduler does. A container waits for devices that an ended pod still has.
std::optional<Rejection> check_plugin_devices(const Context& ctx, corev1::Pod pod) {
  if (!is_first_admission(pod)) return std::nullopt;
  for (const auto& [name, count] : ctx.devices.counts()) {
    const std::int64_t requested = requests_of(pod).of(name);
    const std::int64_t available =
        std::max<std::int64_t>(0, count.healthy - ctx.allocations.used_by_others(pod.uid(), name));
    if (requested <= available) continue;
    const std::string cause =
        count.healthy == 0
            ? "no healthy devices present; cannot allocate unhealthy devices " + name
            : fmt::format(
                  "requested number of devices unavailable for {}. Requested: {}, Available: {}",
                  name, requested, available);
    return Rejection{"UnexpectedAdmissionError",
                     fmt::format("Allocate failed due to {}, which is unexpected", cause)};
  }
  return std::nullopt;
}

}  // namespace

// If not all pods fit, as after a reboot with less memory, the newest ones are rejected. Static
// pods have no creation time, and so come first. The limit is for a pod that cannot read the Node.
Task<void> PodWorker::wait_for_older_pods() {
  Clock& clock = *ctx_.env.clock;
  const TimePoint limit = clock.now() + 2s;
  const PodWorkers workers = ctx_.workers();
  for (const auto& worker : workers) {
    ManagedPod& other = worker->pod_;
    while (other.lifecycle().state() == State::awaiting_admission && worker->active() &&
           !other.stopping() && clock.now() < limit &&
           other->metadata().creation_timestamp() < pod_->metadata().creation_timestamp())
      co_await race(worker->admission_decided_.wait(), clock.sleep_until(limit));
  }
}

Task<Result<void>> PodWorker::admit() {
  Ptr<corev1::Node> node;
  const bool needs_labels = has_node_constraints(*pod_);
  if (!sandbox_.exists() && (needs_labels || is_first_admission(*pod_))) {
    // A rejection is final, so it must not rest on a cache that is older than the scheduler's.
    const client::Resource<corev1::Node> nodes(ctx_.client);
    const auto current = co_await nodes.get(api::NamespacedName{"", ctx_.options.node_name});
    // A Node that is not registered has no taints.
    const bool known = current || (current.error().code == Code::not_found && !needs_labels);
    if (!known && !is_static_uid(pod_->uid())) co_return current.error();
    if (current) node = *current;
  }
  if (!sandbox_.exists()) co_await wait_for_older_pods();
  admission_decided_.notify_all();  // they resume after the decision below
  if (!pod_.lifecycle().active()) co_return Result<void>();
  std::optional<Rejection> rejection;
  PodWorkers preempted;
  if (const Result<void> allowed = check_node_policy(ctx_.options.pod_security, *pod_); !allowed) {
    rejection = Rejection{"PodSecurity", allowed.error().message};
  } else if (sandbox_.exists()) {
    // A pod admitted by a previous kubelet stays admitted, even if allocatable has shrunk.
    ctx_.allocations.reserve_ports(pod_->uid(), *pod_);
  } else {
    rejection = check_new_pod(node, preempted);
    if (rejection) ctx_.allocations.release(pod_->uid());
  }
  if (rejection) {
    pod_.event("Warning", rejection->reason, rejection->message);
    pod_.lifecycle().fail({rejection->reason, "Pod was rejected: " + rejection->message});
    co_return Result<void>();
  }
  // This reserves the resources before they are free, so that no other pod takes them.
  pod_.lifecycle().admit();
  resize_.admit();
  if (preempted.empty()) co_return Result<void>();
  Duration grace{};
  for (const auto& other : preempted) grace = std::max(grace, other->pod_.grace_period());
  co_await race(wait_released(ctx_.env.clock, std::move(preempted), grace + 10s),
                pod_.wait_ending());
  co_return Result<void>();
}

std::optional<Rejection> PodWorker::check_new_pod(const Ptr<corev1::Node>& node,
                                                  PodWorkers& preempted) {
  const corev1::Pod pod = *pod_;
  if (ctx_.rejects_for_shutdown) {
    return Rejection{"NodeShutdown", "Pod was rejected as the node is shutting down."};
  }
  // After a reboot, it is for the eviction manager to choose among the pods that ran here.
  if (pod.status().start_time().empty()) {
    if (auto rejection = check_under_pressure(pod, ctx_.pressures)) return rejection;
  }
  if (auto rejection = check_admission(pod, ctx_.runtime.info().supplemental_groups_policy,
                                       ctx_.options.unsafe_sysctls))
    return rejection;
  if (auto rejection = check_plugin_devices(ctx_, pod)) return rejection;
  const Ptr<corev1::Node> if_first = is_first_admission(pod) ? node : Ptr<corev1::Node>();
  Shortfall missing;
  for (const auto& shortage : ctx_.allocations.shortages(pod.uid(), requests_of(pod), if_first)) {
    if (!is_critical_pod(pod)) return Rejection{"OutOf" + shortage.resource, shortage.message};
    missing[shortage.resource] = shortage.missing;
  }
  if (auto rejection = node ? check_node_affinity(pod, *node) : std::nullopt) return rejection;
  if (!ctx_.allocations.reserve_ports(pod.uid(), pod)) {
    return Rejection{
        "NodePorts",
        "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports"};
  }
  if (auto rejection = if_first ? check_taints(pod, *if_first) : std::nullopt) return rejection;
  return missing.empty() || pod_.stopping() ? std::nullopt : preempt(std::move(missing), preempted);
}

std::optional<Rejection> PodWorker::preempt(Shortfall missing, PodWorkers& preempted) {
  std::map<std::string, std::shared_ptr<PodWorker>> by_uid;
  std::vector<PodPtr> running;
  for (const auto& other : ctx_.workers()) {
    if (!ctx_.allocations.contains(other->pod_->uid())) continue;
    if (other->active()) {
      running.push_back(other->pod());
      by_uid[other->pod_->uid()] = other;
    } else {
      // It is ending already, perhaps for another critical pod, whose requests are in `missing`.
      missing = shortfall_without(std::move(missing), {other->pod()});
      preempted.push_back(other);
    }
  }
  const auto chosen = choose_pods_to_preempt(*pod_, running, std::move(missing));
  if (!chosen) {
    return Rejection{"UnexpectedAdmissionError",
                     "Unexpected error while attempting to recover from admission failure: "
                     "preemption: error finding a set of pods to preempt: " +
                         chosen.error().message};
  }
  for (const PodPtr& pod : *chosen) {
    preempted.push_back(by_uid.at(pod->uid()));
    preempted.back()->fail({"Preempting", "Preempted in order to admit critical pod", true},
                           Duration::max());
  }
  return std::nullopt;
}

}  // namespace skiff::kubelet
