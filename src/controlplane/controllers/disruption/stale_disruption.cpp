// Clears a stale DisruptionTarget condition from a pod that was marked but not deleted, e.g.
// because a scheduler stopped between its two writes. Otherwise a Job would attribute the pod's own
// failure to a disruption.
#include "controller.hpp"
#include "objects.hpp"

namespace skiff::controllers {
namespace {

constexpr Duration kStaleAfter = 2min;

std::optional<WallTime> marked_since(corev1::Pod pod) {
  if (pod.deleting() || api::is_pod_terminal(pod)) return std::nullopt;
  const auto mark = api::find_condition(pod.status(), "DisruptionTarget");
  // A kubelet ends pods without deleting them, and takes as long as they need.
  if (mark.status() != "True" || mark.reason() == "TerminationByKubelet") return std::nullopt;
  return time_of(mark.last_transition_time()).value_or(WallTime{});
}

class StaleDisruptionController final : public LoopController {
 public:
  explicit StaleDisruptionController(Context context)
      : LoopController(context, "stale-disruption") {}

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const PodPtr pod = pods_.get(key);
    const auto since = marked_since(*pod);
    if (!since) co_return outcome;
    if (now() < *since + kStaleAfter) {
      outcome.requeue_after = *since + kStaleAfter - now();
      co_return outcome;
    }
    Document status(pod->status());
    set_observed_condition(status.edit(), {"DisruptionTarget", "False", "", ""}, pod->generation(),
                           now());
    SKIFF_CO_CHECK(co_await pods_.store_status(pod, std::move(status), &outcome));
    co_return outcome;
  }

 private:
  CachedResource<corev1::Pod> pods_ = reconciles<corev1::Pod>(when::matches(marked_since));
};

}  // namespace

std::unique_ptr<Controller> make_stale_disruption(Context context, const Options&) {
  return std::make_unique<StaleDisruptionController>(context);
}

}  // namespace skiff::controllers
