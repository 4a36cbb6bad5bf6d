// Taint-based eviction: pods leave nodes whose NoExecute taints they do not tolerate, at once or
// after tolerationSeconds.
#include "node/taint_eviction.hpp"

#include "node/node_plan.hpp"
#include "pod_index.hpp"
#include "skiff/api/helpers/scheduling.hpp"
#include "skiff/api/wellknown/autonomous_node.hpp"

namespace skiff::controllers {
namespace {

// The taints that evict, without their times. An autonomous node keeps its pods while it is
// unreachable or rebooting.
ListDocument<corev1::Taint> evicting_taints(corev1::Node node) {
  std::vector<Document<corev1::Taint>> out;
  for (const corev1::Taint taint : node.spec().taints()) {
    if (taint.effect() != corev1::TaintEffect::kNoExecute) continue;
    const bool for_readiness = taint.key() == kUnreachable || taint.key() == kNotReady;
    if (for_readiness && wellknown::is_autonomous(node.json())) continue;
    out.emplace_back(taint).edit().clear_time_added();
  }
  return to_list(std::move(out));
}

class TaintEvictionController final : public LoopController {
 public:
  explicit TaintEvictionController(Context context) : LoopController(context, "taint-eviction") {
    index_by_node(pods_);
    watches<corev1::Node>([this](auto node) { return pods_.by_index(kPodsByNode, node.name()); },
                          when::differs(evicting_taints));
    reconciles<corev1::Pod>([this](corev1::Pod previous, corev1::Pod current) {
      const corev1::PodSpec spec = current.spec();
      const bool same = spec.node_name() == previous.spec().node_name() &&
                        spec.tolerations() == previous.spec().tolerations();
      // If the node is not cached yet, its add event requeues the pod.
      return !same && !spec.node_name().empty() &&
             !evicting_taints(*nodes_.get("", spec.node_name()))->empty();
    });
    on_delete(pods_, [this](corev1::Pod pod) { cancel(pod); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  void cancel(corev1::Pod pod) {
    if (waiting_.erase(pod.uid()) == 0) return;
    event(pod, "Normal", "TaintManagerEviction",
          "Cancelling deletion of Pod " + pod.key().to_string());
  }

  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  struct Wait {
    TimePoint since;
    Duration limit;
  };
  std::map<std::string, Wait> waiting_;  // by the UID of a pod with a limited toleration
};

Task<Result<Outcome>> TaintEvictionController::reconcile(NamespacedName key) {
  Outcome outcome;
  const auto pod = pods_.get(key);
  const auto node = nodes_.get("", pod->spec().node_name());
  constexpr const char* kReason = "DeletionByTaintManager";
  if (pod->deleting() && api::find_condition(pod->status(), "DisruptionTarget").reason() == kReason)
    co_return outcome;
  const ListDocument<corev1::Taint> taints = evicting_taints(*node);
  const std::optional<Duration> delay = eviction_delay(*pod, *taints);
  const bool tolerated = std::ranges::all_of(*taints, [&](corev1::Taint taint) {
    return api::any_tolerates(pod->spec().tolerations().json(), api::Taint::parse(taint.json()));
  });
  if (!delay || !tolerated) cancel(*pod);
  if (!delay) co_return outcome;
  const TimePoint current_time = context_.env.clock->now();
  // As upstream, a scheduled eviction keeps its time if the limit changes.
  const Wait wait = waiting_.try_emplace(pod->uid(), Wait{current_time, *delay}).first->second;
  if (const Duration left = wait.limit - (current_time - wait.since); left > Duration{}) {
    outcome.requeue_after = left;
    co_return outcome;
  }
  waiting_.erase(pod->uid());  // so that the deletion is not reported as a cancellation
  event(*pod, "Normal", "TaintManagerEviction", "Marking for deletion Pod " + key.to_string());
  auto evicted = co_await evict_tainted_pod(
      pods_, pod, kReason, "Taint manager: deleting due to NoExecute taint", now());
  if (!evicted && wait.limit > Duration{} && pods_.get(key)->uid() == pod->uid())
    waiting_[pod->uid()] = wait;
  co_return evicted;
}

}  // namespace

Task<Result<Outcome>> evict_tainted_pod(CachedResource<corev1::Pod> pods, Ptr<corev1::Pod> pod,
                                        const char* reason, const char* message, WallTime now) {
  Outcome outcome;
  Document status(pod->status());
  set_observed_condition(status.edit(), {"DisruptionTarget", "True", reason, message},
                         pod->generation(), now);
  SKIFF_CO_CHECK(co_await pods.store_status(pod, std::move(status), &outcome));
  if (!pod->deleting()) SKIFF_CO_CHECK(co_await pods.remove(pod, &outcome));
  co_return outcome;
}

std::unique_ptr<Controller> make_taint_eviction(Context context, const Options&) {
  return std::make_unique<TaintEvictionController>(context);
}

}  // namespace skiff::controllers
