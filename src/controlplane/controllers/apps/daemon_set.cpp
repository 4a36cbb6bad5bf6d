// The DaemonSet controller: runs a pod on every eligible node.
#include "apps/daemon_set.hpp"

#include "apps/daemon_tally.hpp"
#include "apps/revisions.hpp"
#include "pod_control.hpp"
#include "skiff/lib/base/backoff.hpp"

namespace skiff::controllers {
namespace {

constexpr Duration kMaxFailedPodDelay = 15min;
constexpr Backoff kFailedPodBackoff(1s, kMaxFailedPodDelay);

std::string revision_hash(appsv1::ControllerRevision revision) {
  return revision.labels().contains(kRevisionLabel) ? revision.labels()[kRevisionLabel]
                                                    : revision.name();
}

class DaemonSetController final : public LoopController {
 public:
  explicit DaemonSetController(Context context) : LoopController(context, "daemonset") {
    index_on_arrival(sets_.untyped());
    pods_.reconciles_owners();
    on_change(sets_, [this](const SetPtr& previous, const SetPtr& current) {
      const NamespacedName key = (current ? current : previous)->key();
      // A new template may succeed where the last one failed.
      if (!current || (previous && previous->generation() != current->generation())) {
        failures_.erase(key);
        tallies_.erase(key);
      }
    });
    on_change(nodes_, std::bind_front(&DaemonSetController::node_changed, this));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  using SetPtr = Ptr<appsv1::DaemonSet>;
  using NodePtr = Ptr<corev1::Node>;

  // The failed pods of one DaemonSet on one node.
  struct Failures {
    TimePoint last;
    std::int64_t count = 0;
  };

  void node_changed(const NodePtr& previous, const NodePtr& current);
  std::shared_ptr<DaemonTally> new_tally(SetPtr set, api::LabelSelector selector,
                                         std::vector<PodPtr> pods) const;
  Duration failure_delay(const NamespacedName& set, const std::string& node) const;
  void record_finished(const SetPtr& set, const DaemonPlan& plan);
  Task<Result<void>> apply_plan(SetPtr set, std::string hash, DaemonPlan plan, Outcome* outcome);

  CachedResource<appsv1::DaemonSet> sets_ = resource<appsv1::DaemonSet>();
  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
  ControllerRefManager<corev1::Pod> pods_{*this, sets_};
  Revisions<appsv1::DaemonSet> revisions_{*this, sets_, kRevisionLabel};
  PodControl control_{context_};
  OwnerTallies<DaemonTally> tallies_{*this, sets_, pods_,
                                     std::bind_front(&DaemonSetController::new_tally, this)};
  std::map<NamespacedName, std::map<std::string, Failures>> failures_;
};

// Ignore heartbeats; only changes that affect pod placement matter.
void DaemonSetController::node_changed(const NodePtr& previous, const NodePtr& current) {
  if (previous && current && previous->labels() == current->labels() &&
      previous->spec().taints() == current->spec().taints()) {
    return;
  }
  for (const SetPtr& set : sets_.all()) {
    const NodeFit fit(set->spec().template_().spec());
    const auto before = previous ? fit(*previous) : NodeFit::Verdict::no;
    const auto after = current ? fit(*current) : NodeFit::Verdict::no;
    if (before == after) continue;
    enqueue(set->key(), batch_period(nodes_.size()));
    if (const auto tally = tallies_.find(set->key()))
      tally->node_changed((current ? current : previous)->name());
  }
}

std::shared_ptr<DaemonTally> DaemonSetController::new_tally(SetPtr set, api::LabelSelector selector,
                                                            std::vector<PodPtr> pods) const {
  std::set<std::string> nodes;
  for (const auto& [key, node] : nodes_.untyped().all()) nodes.insert(nodes.end(), key.name);
  return std::make_shared<DaemonTally>(std::move(set), std::move(selector), std::move(pods),
                                       std::move(nodes));
}

Task<Result<Outcome>> DaemonSetController::reconcile(NamespacedName key) {
  const SetPtr set = sets_.get(key);
  Outcome outcome;
  // Skip a terminating DaemonSet, whose revisions may already be deleted.
  if (!set || set->deleting()) {
    failures_.erase(key);
    tallies_.erase(key);
    co_return outcome;
  }
  SKIFF_CO_TRY(const auto tally, co_await tallies_.claim_pods(set, &outcome));
  DaemonSetSnapshot snapshot;
  snapshot.set = set;
  SKIFF_CO_TRY(const History history, co_await revisions_.sync(set, &outcome));
  snapshot.hash = revision_hash(*history.update);
  for (const RevisionPtr& revision : history.all) {
    if (revision->data() == history.update->data()) {
      snapshot.duplicate_hashes.insert(revision_hash(*revision));
    }
  }
  tally->fill(
      snapshot, [this](const std::string& node) { return nodes_.get("", node); }, now());
  tallies_.examined().add(snapshot.nodes.size());
  snapshot.failure_delay = [this, key](const std::string& node) {
    return failure_delay(key, node);
  };
  DaemonPlan plan = plan_daemon_set(snapshot, now());
  outcome.requeue_after = plan.requeue_after;
  outcome.pending = !snapshot.nodes.empty();
  record_finished(set, plan);
  auto status = std::move(plan.status);
  if (history.collisions > 0) status.edit().set_collision_count(history.collisions);
  retry_if_failed(co_await apply_plan(set, snapshot.hash, std::move(plan), &outcome), &outcome);
  retry_if_failed(co_await sets_.store_status(set, std::move(status), &outcome), &outcome);
  std::set<std::string> live;
  for (const RevisionPtr& revision : history.all) {
    const std::string hash = revision_hash(*revision);
    if (hash == snapshot.hash || tally->has_revision(hash)) live.insert(revision->name());
  }
  retry_if_failed(co_await revisions_.truncate(set, history, std::move(live), &outcome), &outcome);
  co_return outcome;
}

Task<Result<void>> DaemonSetController::apply_plan(SetPtr set, std::string hash, DaemonPlan plan,
                                                   Outcome* outcome) {
  if (plan.create_on.size() > kDaemonSetBurst) plan.create_on.resize(kDaemonSetBurst);
  if (plan.removed.size() > kDaemonSetBurst) plan.removed.resize(kDaemonSetBurst);
  const auto build = [&](std::size_t i) { return daemon_pod(*set, hash, plan.create_on[i]); };
  const auto created = co_await control_.create(*set, plan.create_on.size(), build, outcome);
  const auto removed = co_await control_.remove(*set, std::move(plan.removed), outcome);
  co_return created ? removed : created;
}

Duration DaemonSetController::failure_delay(const NamespacedName& set,
                                            const std::string& node) const {
  const auto nodes = failures_.find(set);
  if (nodes == failures_.end()) return Duration{};
  const auto at = nodes->second.find(node);
  if (at == nodes->second.end()) return Duration{};
  return at->second.last + kFailedPodBackoff.after(at->second.count) - context_.env.clock->now();
}

void DaemonSetController::record_finished(const SetPtr& set, const DaemonPlan& plan) {
  if (plan.finished.empty()) return;
  const TimePoint current_time = context_.env.clock->now();
  auto& nodes = failures_[set->key()];
  // Reset the backoff of nodes without recent failures.
  std::erase_if(
      nodes, [&](const auto& f) { return current_time > f.second.last + 2 * kMaxFailedPodDelay; });
  for (const PodPtr& pod : plan.finished) {
    const std::string node = target_node(*pod);
    const std::string subject =
        fmt::format("daemon pod {} on node {}", pod->key().to_string(), node);
    if (pod->status().phase() == "Succeeded") {
      event(*set, "Normal", "SucceededDaemonPod",
            fmt::format("Found succeeded {}, will try to delete it", subject));
      continue;
    }
    event(*set, "Warning", "FailedDaemonPod",
          fmt::format("Found failed {}, will try to kill it", subject));
    Failures& failures = nodes[node];
    failures.last = current_time;
    ++failures.count;
  }
}

}  // namespace

std::unique_ptr<Controller> make_daemon_set(Context context, const Options&) {
  return std::make_unique<DaemonSetController>(context);
}

}  // namespace skiff::controllers
