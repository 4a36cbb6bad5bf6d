// Clears a stale DisruptionTarget condition from a pod that was marked but not deleted, e.g.
// because a scheduler stopped between its two writes. Otherwise a Job would attribute the pod's own
// failure to a disruption.
#include "controller.hpp"
#include "objects.hpp"

namespace skiff::controllers {
namespace {

constexpr Duration kStaleAfter = 2min;

std::optional<WallTime> marked_since(const ObjectPtr& pod) {
  if (!pod || pod->deleting() || api::is_pod_terminal(pod->root())) return std::nullopt;
  const Value& mark = api::find_condition((*pod)["status"], "DisruptionTarget");
  // A kubelet ends pods without deleting them, and takes as long as they need.
  if (mark["status"].as_string() != "True" || mark["reason"].as_string() == "TerminationByKubelet")
    return std::nullopt;
  return time_of(mark["lastTransitionTime"]).value_or(WallTime{});
}

class StaleDisruption final : public LoopController {
 public:
  explicit StaleDisruption(Context context)
      : LoopController(context), pods_(informer(resources::kPods)) {}

  std::string_view name() const override { return "stale-disruption"; }

  void watch(WorkQueue& queue) override {
    pods_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& pod) {
      if (marked_since(pod)) queue.add(pod->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr pod = pods_.get(key);
    const auto since = marked_since(pod);
    if (!since) co_return outcome;
    if (now() < *since + kStaleAfter) {
      outcome.requeue_after = *since + kStaleAfter - now();
      co_return outcome;
    }
    Value status = (*pod)["status"];
    set_condition(status, make_condition("DisruptionTarget", "False", "", "", now()));
    SKIFF_CO_CHECK(co_await store_status(pods_, pod, std::move(status), &outcome));
    co_return outcome;
  }

 private:
  Informer& pods_;
};

}  // namespace

std::unique_ptr<Controller> make_stale_disruption(Context context, const Options&) {
  return std::make_unique<StaleDisruption>(context);
}

}  // namespace skiff::controllers
