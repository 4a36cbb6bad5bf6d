// The pod garbage collector (PodGC). Deletes terminated pods above a threshold, pods of deleted
// nodes, unscheduled terminating pods, and pods stuck on an out-of-service node.
#include "controller.hpp"
#include "lost_dependency.hpp"
#include "node/node_plan.hpp"
#include "pod_index.hpp"
#include "pod_tally.hpp"
#include "skiff/lib/base/accounts.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "writes.hpp"

namespace skiff::controllers {
namespace {

// A node may be deleted and come back under its name, as on a reinstallation.
constexpr Duration kNodeGracePeriod = 40s;
const NamespacedName kFinishedPodsKey{"", "finished pods"};

bool out_of_service(corev1::Node node) {
  return !api::is_ready(node) && std::ranges::any_of(node.spec().taints(), [](corev1::Taint taint) {
    return taint.key() == kOutOfService;
  });
}

bool counts_as_finished(const PodPtr& pod) {
  return pod && api::is_pod_terminal(*pod) && !pod->deleting();
}

// Evicted pods are deleted first, and then the oldest.
using FinishedPodRank = std::tuple<bool, WallTime, NamespacedName>;
FinishedPodRank finished_pod_rank(corev1::Pod pod) {
  const bool evicted = pod.status().phase() == "Failed" && pod.status().reason() == "Evicted";
  return {!evicted, created_at(pod), pod.key()};
}

// What a finished pod counts for, with its Job and Events.
std::uint64_t memory_cost(const PodPtr& pod) {
  return std::max<std::uint64_t>(32U << 10U, pod.object()->json().size());
}

// The pods that count against the thresholds.
class FinishedPods {
 public:
  void insert(const PodPtr& pod) {
    if (!pods_[pod->ns()].emplace(finished_pod_rank(*pod), memory_cost(pod)).second) return;
    count_.add(pod->ns(), 1);
    memory_.add(pod->ns(), memory_cost(pod));
  }
  void erase(const FinishedPodRank& rank);
  bool exceed(std::uint64_t count, std::uint64_t memory) const {
    return count_.total > count || memory_.total > memory;
  }
  // The pods to delete so that the rest fit. They are from the namespaces that hold the most.
  std::vector<FinishedPodRank> excess(std::uint64_t count, std::uint64_t memory) const;

 private:
  struct Usage {
    void add(const std::string& ns, std::uint64_t amount) {
      held[ns] += amount;
      total += amount;
    }
    void subtract(const std::string& ns, std::uint64_t amount) {
      if ((held[ns] -= amount) == 0) held.erase(ns);
      total -= amount;
    }
    Holdings held;
    std::uint64_t total = 0;
  };

  std::map<std::string, std::map<FinishedPodRank, std::uint64_t>> pods_;  // with memory_cost()
  Usage count_;
  Usage memory_;
};

void FinishedPods::erase(const FinishedPodRank& rank) {
  const std::string& ns = std::get<NamespacedName>(rank).ns;
  auto& pods = pods_[ns];
  if (const auto erased = pods.extract(rank)) {
    count_.subtract(ns, 1);
    memory_.subtract(ns, erased.mapped());
  }
  if (pods.empty()) pods_.erase(ns);
}

// Memory comes first. The deletions for it lead to another call if there are still too many pods.
std::vector<FinishedPodRank> FinishedPods::excess(std::uint64_t count, std::uint64_t memory) const {
  if (!exceed(count, memory)) return {};
  const bool by_memory = memory_.total > memory;
  const std::uint64_t amount = by_memory ? memory_.total - memory : count_.total - count;
  std::map<FinishedPodRank, std::uint64_t> candidates;  // with what each frees
  for (const auto& [ns, loss] : fair_losses((by_memory ? memory_ : count_).held, amount)) {
    auto pod = pods_.at(ns).begin();
    for (std::uint64_t freed = 0; freed < loss; ++pod)
      freed += candidates[pod->first] = by_memory ? pod->second : 1;
  }
  // Namespaces that hold equally much are all among the losers, even if one pod is enough.
  std::vector<FinishedPodRank> chosen;
  auto next = candidates.begin();
  for (std::uint64_t freed = 0; freed < amount; freed += next++->second)
    chosen.push_back(next->first);
  return chosen;
}

class PodGcController final : public LoopController {
 public:
  PodGcController(Context context, std::size_t limit)
      : LoopController(context, "podgc"), limit_(limit) {
    index_by_node(pods_);
    on_change(pods_, std::bind_front(&PodGcController::pod_changed, this));
    const auto pods_on = [this](corev1::Node node) {
      return pods_.by_index(kPodsByNode, node.name());
    };
    watches<corev1::Node>(pods_on, when::matches(out_of_service));
    on_delete(nodes_, [this, pods_on](auto node) { enqueue(pods_on(node), kNodeGracePeriod); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  void pod_changed(const PodPtr& previous, const PodPtr& current);
  Task<Result<Outcome>> delete_excess_finished();
  void explain_loss(const std::string& ns) const;
  Task<Result<Outcome>> force_delete(PodPtr pod, bool node_is_gone);

  std::size_t limit_;
  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  metrics::Counter& examined_ = examined_objects(context_.env, "podgc");
  FinishedPods finished_;
};

void PodGcController::pod_changed(const PodPtr& previous, const PodPtr& current) {
  if (counts_as_finished(previous)) finished_.erase(finished_pod_rank(*previous));
  if (counts_as_finished(current)) finished_.insert(current);
  if (limit_ > 0 && (counts_as_finished(previous) || counts_as_finished(current)) &&
      finished_.exceed(limit_, memory_share(Use::finished_pods))) {
    enqueue(kFinishedPodsKey);
  }
  if (!current) return;
  const auto& node = current->spec().node_name();
  if (node.empty()) {
    if (!current->deleting()) return;
    // Without finalizers, the request that has marked the pod removes it, unless its server fails.
    if (current->metadata().finalizers().empty()) return enqueue(current->key(), kNodeGracePeriod);
    enqueue(current->key());
    return;
  }
  const auto known = nodes_.get("", node);
  if (!known) {
    enqueue(current->key(), kNodeGracePeriod);
  } else if (current->deleting() && out_of_service(*known)) {
    enqueue(current->key());
  }
}

Task<Result<Outcome>> PodGcController::reconcile(NamespacedName key) {
  if (key == kFinishedPodsKey) co_return co_await delete_excess_finished();
  const PodPtr pod = pods_.get(key);
  const NamespacedName node_key{"", pod->spec().node_name()};
  Ptr<corev1::Node> node = nodes_.get(node_key);
  if (!node && !node_key.name.empty()) {
    if (has_lost<corev1::Node>(*pod, node_key.name)) co_return Outcome{};
    // The cache may be stale, so confirm with a live read before deleting.
    SKIFF_CO_TRY(node, co_await get_live(nodes_, node_key));
    if (!node) co_return co_await force_delete(pod, true);
  }
  if (!pod->deleting() || (node && !out_of_service(*node))) co_return Outcome{};
  co_return co_await force_delete(pod, false);
}

// No kubelet will confirm the pod's termination, so it is marked as failed and deleted at once.
Task<Result<Outcome>> PodGcController::force_delete(PodPtr pod, bool node_is_gone) {
  Outcome outcome;
  if (!api::is_pod_terminal(*pod)) {
    Document status(pod->status());
    status.edit().set_phase("Failed").set_observed_generation(omit_empty(pod->generation()));
    if (node_is_gone) {
      set_observed_condition(
          status.edit(),
          {"DisruptionTarget", "True", "DeletionByPodGC", "PodGC: node no longer exists"},
          pod->generation(), now());
    }
    SKIFF_CO_CHECK(co_await pods_.store_status(pod, std::move(status), &outcome));
  }
  SKIFF_CO_CHECK(co_await pods_.remove(pod, &outcome, {.grace_period_seconds = 0}));
  co_return outcome;
}

Task<Result<Outcome>> PodGcController::delete_excess_finished() {
  Outcome outcome;
  std::vector<PodPtr> finished;
  for (const FinishedPodRank& rank : finished_.excess(limit_, memory_share(Use::finished_pods))) {
    PodPtr pod = pods_.get(std::get<NamespacedName>(rank));
    if (counts_as_finished(pod)) {
      finished.push_back(std::move(pod));
    } else {
      finished_.erase(rank);  // the events of a quarantined pod are skipped
    }
  }
  examined_.add(finished.size());
  std::vector<Write> writes;
  for (const PodPtr& pod : finished) {
    writes.push_back(delete_write(resources::kPods, *pod));
    writes.back().delete_options.grace_period_seconds = 0;
  }
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  std::set<std::string> losers;
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (results[i]) {
      losers.insert(finished[i]->ns());
      outcome.removed(pods_.untyped(), *finished[i].object());
    } else if (results[i].error().code != Code::not_found) {
      outcome.retry = results[i].error();
    }
  }
  for (const std::string& ns : losers) explain_loss(ns);
  co_return outcome;
}

void PodGcController::explain_loss(const std::string& ns) const {
  Document<corev1::Namespace> subject;
  // The Event is then in the namespace, where its users can read it.
  subject.edit().metadata().set_name(ns).set_namespace(ns);
  event(*subject, "Warning", "TooManyFinishedPods",
        "The cluster has too many finished pods, and this namespace is among those with the most. "
        "Its oldest were deleted, with their logs.");
}

}  // namespace

std::unique_ptr<Controller> make_pod_gc(Context context, const Options& options) {
  return std::make_unique<PodGcController>(context, options.terminated_pods);
}

}  // namespace skiff::controllers
