// The DaemonSet controller: runs a pod on every eligible node.
#include "apps/daemon_set.hpp"

#include "apps/daemon_tally.hpp"
#include "apps/revisions.hpp"
#include "burst.hpp"
#include "pod_control.hpp"

namespace skiff::controllers {
namespace {

constexpr Duration kInitialWait = 1s;
constexpr Duration kMaxWait = 15min;

class DaemonSetController final : public LoopController {
 public:
  explicit DaemonSetController(Context context)
      : LoopController(context),
        sets_(informer(resources::kDaemonSets)),
        nodes_(informer(resources::kNodes)),
        pods_(context, sets_, informer(resources::kPods), "DaemonSet",
              [](const api::Object& set) {
                return api::LabelSelector::from(set["spec"]["selector"]);
              }),
        revisions_(context, sets_, "DaemonSet", kRevisionLabel),
        control_(context, pods_.informer()),
        tallies_(context.env, "daemonset", pods_,
                 std::bind_front(&DaemonSetController::new_tally, this)) {}

  std::string_view name() const override { return "daemonset"; }
  void watch(WorkQueue& queue) override;
  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  // Backoff for failed pods of one DaemonSet on one node.
  struct Failures {
    TimePoint last;
    Duration wait;
  };

  void node_changed(const ObjectPtr& previous, const ObjectPtr& current, WorkQueue& queue) const;
  std::shared_ptr<DaemonTally> new_tally(ObjectPtr set, api::LabelSelector selector,
                                         std::vector<ObjectPtr> pods) const;
  Duration failure_delay(const NamespacedName& set, const std::string& node) const;
  void record_failures(const ObjectPtr& set, const DaemonPlan& plan);
  Task<Result<void>> apply_plan(ObjectPtr set, std::string hash, DaemonPlan plan, Outcome* outcome);

  Informer& sets_;
  Informer& nodes_;
  ControllerRefManager pods_;
  Revisions revisions_;
  PodControl control_;
  OwnerTallies<DaemonTally> tallies_;
  std::map<NamespacedName, std::map<std::string, Failures>> failures_;
};

void DaemonSetController::watch(WorkQueue& queue) {
  pods_.watch(queue);
  tallies_.watch();
  sets_.add_handler([this](const ObjectPtr& previous, const ObjectPtr& current) {
    const NamespacedName key = (current ? current : previous)->key();
    // A new template may succeed where the last one failed.
    if (!current || (previous && previous->generation() != current->generation())) {
      failures_.erase(key);
      tallies_.erase(key);
    }
    pods_.owner_changed(previous, current);
  });
  revisions_.watch(queue);
  nodes_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
    node_changed(previous, current, queue);
  });
}

// Ignore heartbeats; only changes that affect pod placement matter.
void DaemonSetController::node_changed(const ObjectPtr& previous, const ObjectPtr& current,
                                       WorkQueue& queue) const {
  if (previous && current && previous->labels() == current->labels() &&
      (*previous)["spec"]["taints"] == (*current)["spec"]["taints"]) {
    return;
  }
  for (const auto& [key, set] : sets_.all()) {
    const NodeFit fit(daemon_spec((*set)["spec"]["template"]["spec"]));
    const auto before = previous ? fit(*previous) : NodeFit::Verdict::no;
    const auto after = current ? fit(*current) : NodeFit::Verdict::no;
    if (before == after) continue;
    queue.add_after(key, batch_period(nodes_.all().size()));
    if (const auto tally = tallies_.find(key))
      tally->node_changed((current ? current : previous)->name());
  }
}

std::shared_ptr<DaemonTally> DaemonSetController::new_tally(ObjectPtr set,
                                                            api::LabelSelector selector,
                                                            std::vector<ObjectPtr> pods) const {
  std::set<std::string> nodes;
  for (const auto& [key, node] : nodes_.all()) nodes.insert(nodes.end(), key.name);
  return std::make_shared<DaemonTally>(std::move(set), std::move(selector), std::move(pods),
                                       std::move(nodes));
}

Task<Result<Outcome>> DaemonSetController::reconcile(NamespacedName key) {
  const ObjectPtr set = sets_.get(key);
  Outcome outcome;
  // Skip a terminating DaemonSet, whose revisions may already be deleted.
  if (!set || set->deleting()) {
    tallies_.erase(key);
    co_return outcome;
  }
  SKIFF_CO_TRY(const auto tally, co_await tallies_.claimed(set, &outcome));
  DaemonView view;
  view.set = set;
  SKIFF_CO_TRY(const History history, co_await revisions_.sync(set, &outcome));
  view.hash = history.update->labels()[kRevisionLabel].as_string();
  for (const ObjectPtr& revision : history.all) {
    if ((*revision)["data"] == (*history.update)["data"]) {
      view.same.insert(revision->labels()[kRevisionLabel].as_string());
    }
  }
  tally->fill(
      view, [this](const std::string& node) { return nodes_.get("", node); }, now());
  tallies_.pacer().examine(view.nodes.size());
  view.failure_delay = [this, key](const std::string& node) { return failure_delay(key, node); };
  DaemonPlan plan = plan_daemon_set(view, now());
  outcome.requeue_after = plan.requeue_after;
  record_failures(set, plan);
  Value status = std::move(plan.status);
  const auto done = co_await apply_plan(set, view.hash, std::move(plan), &outcome);
  if (!done) outcome.retry = done.error();
  const auto stored = co_await store_status(sets_, set, std::move(status), &outcome);
  if (!stored) outcome.retry = stored.error();
  std::set<std::string> live;
  for (const ObjectPtr& revision : history.all) {
    const std::string& hash = revision->labels()[kRevisionLabel].as_string();
    if (hash == view.hash || tally->has_revision(hash)) live.insert(revision->name());
  }
  const auto cut = co_await revisions_.truncate(set, history, std::move(live), &outcome);
  if (!cut) outcome.retry = cut.error();
  co_return outcome;
}

Task<Result<void>> DaemonSetController::apply_plan(ObjectPtr set, std::string hash, DaemonPlan plan,
                                                   Outcome* outcome) {
  const std::size_t limit = burst_size(set->root(), kDaemonSetBurst);
  if (plan.create_on.size() > limit) plan.create_on.resize(limit);
  if (plan.removed.size() > kDaemonSetBurst) plan.removed.resize(kDaemonSetBurst);
  std::vector<Value> fresh;
  for (const std::string& node : plan.create_on) fresh.push_back(daemon_pod(*set, hash, node));
  const auto created = co_await control_.create(set, std::move(fresh), outcome);
  const auto gone = co_await control_.remove(set, std::move(plan.removed), outcome);
  co_return created ? gone : created;
}

Duration DaemonSetController::failure_delay(const NamespacedName& set,
                                            const std::string& node) const {
  const auto nodes = failures_.find(set);
  if (nodes == failures_.end()) return Duration{};
  const auto at = nodes->second.find(node);
  if (at == nodes->second.end()) return Duration{};
  return at->second.last + at->second.wait - context_.env.clock->now();
}

void DaemonSetController::record_failures(const ObjectPtr& set, const DaemonPlan& plan) {
  if (plan.failed.empty()) return;
  const TimePoint moment = context_.env.clock->now();
  auto& nodes = failures_[set->key()];
  // Reset the backoff of nodes without recent failures.
  std::erase_if(nodes, [&](const auto& f) { return moment > f.second.last + 2 * kMaxWait; });
  for (const ObjectPtr& pod : plan.failed) {
    const std::string node = daemon_node(pod->root());
    event(*set, "Warning", "FailedDaemonPod",
          "Found failed daemon pod " + pod->key().to_string() + " on node " + node +
              ", will try to kill it");
    const auto at = nodes.find(node);
    const Duration wait =
        at == nodes.end() ? kInitialWait : std::min(2 * at->second.wait, kMaxWait);
    nodes.insert_or_assign(node, Failures{moment, wait});
  }
}

}  // namespace

std::unique_ptr<Controller> make_daemon_set(Context context, const Options&) {
  return std::make_unique<DaemonSetController>(context);
}

}  // namespace skiff::controllers
