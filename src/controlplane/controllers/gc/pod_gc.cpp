// The pod garbage collector (PodGC). Deletes terminated pods above a threshold, pods of deleted
// nodes, unscheduled terminating pods, and pods stuck on an out-of-service node.
#include "controller.hpp"
#include "live_read.hpp"
#include "node/node_plan.hpp"
#include "pod_index.hpp"
#include "pod_tally.hpp"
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
  Task<Result<Outcome>> force_delete(PodPtr pod, std::string reason, std::string message);

  std::size_t limit_;
  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  ScanCounter scan_counter_{context_.env, "podgc"};
  std::set<std::pair<WallTime, NamespacedName>> finished_;  // by creation time
};

void PodGcController::pod_changed(const PodPtr& previous, const PodPtr& current) {
  if (counts_as_finished(previous)) finished_.erase({created_at(*previous), previous->key()});
  if (!current) return;
  if (counts_as_finished(current)) finished_.emplace(created_at(*current), current->key());
  if (limit_ > 0 && finished_.size() > limit_) enqueue(kFinishedPodsKey);
  const std::string& node = current->spec().node_name();
  if (node.empty()) {
    if (current->deleting()) enqueue(current->key());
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
  if (key == kFinishedPodsKey) {
    auto outcome = co_await delete_excess_finished();
    co_return outcome;
  }
  const PodPtr pod = pods_.get(key);
  if (!pod) co_return Outcome{};
  const std::string node = pod->spec().node_name();
  std::string reason;
  std::string message;
  bool must_delete = false;
  if (node.empty()) {
    must_delete = pod->deleting();
  } else if (const auto known = nodes_.get("", node)) {
    must_delete = pod->deleting() && out_of_service(*known);
  } else {
    // The cache may be stale, so confirm with a live read before deleting.
    SKIFF_CO_TRY(const Ptr<corev1::Node> live, co_await get_live(nodes_, NamespacedName{"", node}));
    must_delete = !live;
    reason = "DeletionByPodGC";
    message = "PodGC: node no longer exists";
  }
  if (!must_delete) co_return Outcome{};
  auto done = co_await force_delete(pod, std::move(reason), std::move(message));
  co_return done;
}

// No kubelet will confirm the pod's termination, so it is marked as failed and deleted at once.
Task<Result<Outcome>> PodGcController::force_delete(PodPtr pod, std::string reason,
                                                    std::string message) {
  Outcome outcome;
  const auto pods = pods_.uncached();
  Document status = disrupted_status(*pod, reason, message, true, now());
  if (*status != pod->status()) {
    const auto marked = co_await pods.update_status(pod, std::move(status));
    if (!marked && marked.error().code != Code::not_found) co_return marked.error();
  }
  client::DeleteOptions options;
  options.grace_period_seconds = 0;
  const auto removed = co_await pods.remove(pod, options);
  if (!removed && removed.error().code != Code::not_found) co_return removed.error();
  outcome.removed(pods_.untyped(), *pod.object());
  co_return outcome;
}

// Deletes the oldest finished pods until `limit_` are left.
Task<Result<Outcome>> PodGcController::delete_excess_finished() {
  Outcome outcome;
  std::vector<PodPtr> finished;
  for (auto at = finished_.begin(); finished_.size() > limit_ + finished.size();) {
    PodPtr pod = pods_.get(at->second);
    // The events of a quarantined pod are skipped.
    if (!counts_as_finished(pod)) {
      at = finished_.erase(at);
      continue;
    }
    finished.push_back(std::move(pod));
    ++at;
  }
  scan_counter_.examine(finished.size());
  std::vector<Write> writes;
  for (const PodPtr& pod : finished) {
    writes.push_back(delete_write(resources::kPods, *pod));
    writes.back().delete_options.grace_period_seconds = 0;
  }
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (results[i]) {
      outcome.removed(pods_.untyped(), *finished[i].object());
    } else if (results[i].error().code != Code::not_found) {
      outcome.retry = results[i].error();
    }
  }
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_pod_gc(Context context, const Options& options) {
  return std::make_unique<PodGcController>(context, options.terminated_pods);
}

}  // namespace skiff::controllers
