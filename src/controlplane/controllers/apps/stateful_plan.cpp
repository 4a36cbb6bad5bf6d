// Plans a StatefulSet's pod and PVC changes and status.
#include "apps/revisions.hpp"
#include "apps/stateful_set.hpp"
#include "burst.hpp"

namespace skiff::controllers {
namespace {

// The number of pods that one plan creates, repairs, scales down or updates. Those writes cause the
// next reconcile.
constexpr std::int64_t kStatefulSetBurst = 500;
constexpr std::int64_t kMaxNewClaims = 4 * kStatefulSetBurst;  // in one plan
constexpr std::int64_t kNoOrdinal = std::numeric_limits<std::int64_t>::max();

// Plans one sync of a StatefulSet. A step that returns Next::stop defers the later steps.
class StatefulPlanner {
 public:
  StatefulPlanner(const StatefulSetSnapshot& snapshot, const StatefulTally& pods)
      : snapshot_(snapshot),
        pods_(pods),
        set_(*snapshot.set),
        spec_(set_.spec()),
        rules_(set_, pods.find_claim()),
        start_(spec_.ordinals().start()),
        end_(start_ + replicas_or_default(spec_)),
        first_updated_(start_ + spec_.update_strategy().rolling_update().partition()),
        ordered_(spec_.pod_management_policy() != "Parallel"),
        headroom_(unscheduled_headroom(spec_, pods.counts().unscheduled)) {}

  StatefulPlan run(std::optional<Duration> next_available) {
    if (!set_.deleting() && update_claims() == Next::proceed &&
        ensure_replicas() == Next::proceed && scale_down() == Next::proceed) {
      roll_out();
    }
    compute_status();
    if (headroom_ == 0 && pods_.counts().pods < replicas()) {
      plan_.events.push_back({"Warning", kUnscheduledReason, kUnscheduledMessage});
    }
    plan_.requeue_after = at_creation_limit() && headroom_ > 0 ? Duration{} : next_available;
    return std::move(plan_);
  }

 private:
  enum class Next : std::uint8_t { proceed, stop };

  std::int64_t replicas() const { return end_ - start_; }
  bool rolling() const { return spec_.update_strategy().type() != "OnDelete"; }
  // Whether the plan may create no more pods.
  bool at_creation_limit() const {
    return new_claims_ >= kMaxNewClaims || new_pods_ >= std::min(kStatefulSetBurst, headroom_);
  }

  void report(Write::Type type, std::int64_t ordinal, std::string_view error) {
    plan_.events.push_back(stateful_pod_event(type, set_.name(), rules_.pod_name(ordinal), error));
  }

  Next update_claims();
  Next correct_claims(std::int64_t ordinal);
  Next ensure_replicas();
  Next repair_below(std::int64_t end);
  void repair(std::int64_t ordinal);
  void create(std::int64_t ordinal);
  NewReplica& add_missing_claims(std::int64_t ordinal);
  Next scale_down();
  Next update_condemned_claims();
  Next remove_last();
  void roll_out();
  void remove(std::int64_t ordinal);
  void compute_status();

  const StatefulSetSnapshot& snapshot_;
  const StatefulTally& pods_;
  appsv1::StatefulSet set_;
  appsv1::StatefulSetSpec spec_;
  ReplicaRules rules_;
  std::int64_t start_;  // the replicas have the ordinals [start_, end_)
  std::int64_t end_;
  std::int64_t first_updated_;
  bool ordered_;
  std::int64_t headroom_;
  std::int64_t new_pods_ = 0;  // in plan_.new_replicas
  std::int64_t new_claims_ = 0;
  std::set<std::int64_t> corrected_;  // the ordinals in plan_.changed_claims
  Budget corrected_bytes_{4U << 20U};
  Budget conflict_events_{100};
  std::set<std::int64_t> removed_;
  StatefulPlan plan_;
};

// The owners of a PVC decide whether it is deleted, so they follow the retention policy whatever
// state the pods are in. Only a pod that is to own its PVCs waits for scale_down().
StatefulPlanner::Next StatefulPlanner::update_claims() {
  const std::set<std::int64_t>& ordinals = pods_.misowned_if_kept();
  for (auto at = ordinals.lower_bound(start_); at != ordinals.end() && *at < end_; ++at) {
    if (correct_claims(*at) == Next::stop) return Next::stop;
    if (pods_.pod(*at)->status().phase() == "Running") report(Write::Type::update, *at, "");
  }
  for (const std::int64_t ordinal : rules_.misowned_without_pod(snapshot_.owned_claims)) {
    if (!pods_.present().contains(ordinal) && correct_claims(ordinal) == Next::stop)
      return Next::stop;
  }
  return rules_.deletes_when_scaled() ? Next::proceed : update_condemned_claims();
}

// Stops if the plan is full, because no pod may be deleted while a PVC has the wrong owner.
StatefulPlanner::Next StatefulPlanner::correct_claims(std::int64_t ordinal) {
  if (corrected_bytes_.exceeded()) return Next::stop;
  if (corrected_.contains(ordinal)) return Next::proceed;
  if (std::ssize(corrected_) == kStatefulSetBurst) return Next::stop;
  const PodPtr pod = pods_.present().contains(ordinal) ? pods_.pod(ordinal) : PodPtr();
  const bool scaled_down = pod && (ordinal < start_ || ordinal >= end_);
  for (const ClaimPtr& claim : rules_.claims(ordinal)) {
    if (!rules_.has_other_controller(*claim, ordinal) || !conflict_events_.spend(1)) continue;
    plan_.events.push_back({"Warning", "ConflictingController",
                            fmt::format("PersistentVolumeClaim {} has another controller, so the "
                                        "retention policy is ignored for it",
                                        claim->name())});
  }
  for (ClaimDocument& claim :
       rules_.corrected_claims(*pod, ordinal, scaled_down, corrected_bytes_)) {
    corrected_.insert(ordinal);
    plan_.changed_claims.push_back(std::move(claim));
  }
  return corrected_bytes_.exceeded() ? Next::stop : Next::proceed;
}

// An ordered set waits for its first replica that is missing or unavailable.
StatefulPlanner::Next StatefulPlanner::ensure_replicas() {
  if (ordered_) {
    const std::int64_t first = pods_.available().first_missing(start_);
    const Next repaired = repair_below(std::min(first + 1, end_));
    if (first >= end_) return repaired;
    if (!pods_.present().contains(first) && !at_creation_limit()) create(first);
    return Next::stop;
  }
  const Next repaired = repair_below(end_);
  const IndexSet& present = pods_.present();
  // An ordinal whose PVCs are not ready creates nothing, so the limit alone would not end this.
  Budget lookups(500'000);
  for (auto i = present.first_missing(start_); i < end_ && !at_creation_limit();
       i = present.first_missing(i + 1)) {
    if (!lookups.spend(1 + spec_.volume_claim_templates().size())) break;
    create(i);
  }
  return repaired;
}

// Stops if repairs remain.
StatefulPlanner::Next StatefulPlanner::repair_below(std::int64_t end) {
  std::int64_t left = kStatefulSetBurst;
  const std::set<std::int64_t>& ordinals = pods_.to_repair();
  for (auto at = ordinals.lower_bound(start_); at != ordinals.end() && *at < end; ++at) {
    if (left-- == 0) return Next::stop;
    repair(*at);
  }
  return Next::proceed;
}

void StatefulPlanner::repair(std::int64_t ordinal) {
  const corev1::Pod pod = *pods_.pod(ordinal);
  const ReplicaRepair repair = rules_.repair(pod, ordinal);
  if (repair.replace) return remove(ordinal);
  if (repair.lacks_claims && new_claims_ < kMaxNewClaims) add_missing_claims(ordinal);
  if (ordered_ && !pods_.available().contains(ordinal)) return;
  if (repair.relabel) plan_.changed_pods.push_back(ReplicaRules::relabeled(pod, ordinal));
}

void StatefulPlanner::create(std::int64_t ordinal) {
  for (const ClaimPtr& claim : rules_.claims(ordinal)) {
    if (rules_.is_stale(*claim, ordinal)) return;
    if (!claim->deleting()) continue;
    return report(Write::Type::create, ordinal,
                  fmt::format("pvc {} is being deleted", claim->name()));
  }
  if (correct_claims(ordinal) == Next::stop) return;
  // Without a partition, the pods that the update has not reached return as they were.
  const auto strategy = spec_.update_strategy();
  const bool by_status = strategy.type() == "RollingUpdate" && !strategy.has_rolling_update();
  const std::int64_t first = by_status ? start_ + set_.status().current_replicas() : first_updated_;
  add_missing_claims(ordinal).revision =
      ordinal < first ? &StatefulSetSnapshot::current : &StatefulSetSnapshot::update;
  ++new_pods_;
}

NewReplica& StatefulPlanner::add_missing_claims(std::int64_t ordinal) {
  plan_.new_replicas.push_back({ordinal, rules_.missing_claims(ordinal)});
  new_claims_ += std::ssize(plan_.new_replicas.back().claim_templates);
  return plan_.new_replicas.back();
}

// Removes the pods whose ordinals are not those of replicas, the highest first.
StatefulPlanner::Next StatefulPlanner::scale_down() {
  if (update_condemned_claims() == Next::stop) return Next::stop;
  if (ordered_) return remove_last();
  for (const auto& [first, end] :
       {std::pair(end_, kNoOrdinal), std::pair(std::int64_t{0}, start_)}) {
    for (const auto i : pods_.highest(first, end, kStatefulSetBurst, nullptr)) remove(i);
  }
  return Next::proceed;
}

// No pod is scaled down before the PVCs of all of them have their final owners.
StatefulPlanner::Next StatefulPlanner::update_condemned_claims() {
  const std::set<std::int64_t>& ordinals = pods_.misowned_if_removed();
  for (const auto& [from, to] : {std::pair(ordinals.lower_bound(end_), ordinals.end()),
                                 std::pair(ordinals.begin(), ordinals.lower_bound(start_))}) {
    for (auto at = to; at != from;) {
      if (correct_claims(*--at) == Next::stop) return Next::stop;
    }
  }
  return Next::proceed;
}

// An ordered set is scaled down one pod at a time. An unavailable pod waits while a lower one that
// is also to be removed is unavailable, unless it has finished and so cannot recover.
StatefulPlanner::Next StatefulPlanner::remove_last() {
  // All replicas are available here.
  if (pods_.counts().pods == replicas()) return Next::proceed;
  std::int64_t last = *pods_.present().last_below(kNoOrdinal);
  if (last < end_ && last >= start_) last = *pods_.present().last_below(start_);
  const corev1::Pod pod = *pods_.pod(last);
  const bool others_available = pods_.present().count(0, last) == pods_.available().count(0, last);
  const bool removable =
      others_available || pods_.available().contains(last) || api::is_pod_terminal(pod);
  if (removable && !pod.deleting()) remove(last);
  return Next::stop;
}

// A rolling update: the highest ordinal first.
void StatefulPlanner::roll_out() {
  if (!rolling()) return;
  const auto unavailable_from = [this](std::int64_t first) {
    return end_ - first - pods_.available().count(first, end_);
  };
  const std::int64_t lowest = std::max(start_, first_updated_);
  const auto outdated = [&](std::int64_t count) {
    return pods_.highest(lowest, end_, static_cast<std::size_t>(count), &snapshot_.update.name);
  };
  const Value& limit = spec_.update_strategy().rolling_update().max_unavailable();
  if (limit.is_null()) {
    const std::vector<std::int64_t> next = outdated(1);
    if (!next.empty() && unavailable_from(next.front() + 1) == 0) remove(next.front());
    return;
  }
  // Replacing these pods costs no availability, and the update may be what repairs them. An ordered
  // set has none here.
  for (const std::int64_t ordinal :
       pods_.highest_unavailable(lowest, end_, kStatefulSetBurst, &snapshot_.update.name)) {
    remove(ordinal);
  }
  const auto allowed = std::max<std::int64_t>(1, int_or_percent(limit, replicas(), false, 1));
  auto left = std::min(allowed - unavailable_from(start_), kStatefulSetBurst);
  if (left <= 0) return;
  for (const std::int64_t ordinal : outdated(left + std::ssize(removed_))) {
    if (!removed_.contains(ordinal) && left-- > 0) remove(ordinal);
  }
}

void StatefulPlanner::remove(std::int64_t ordinal) {
  if (removed_.insert(ordinal).second) plan_.removed_pods.push_back(pods_.pod(ordinal));
}

void StatefulPlanner::compute_status() {
  const StatefulTally::Counts& counts = pods_.counts();
  const std::int64_t updated = pods_.count_at_revision(snapshot_.update.name);
  const bool done =
      rolling() && updated == replicas() && counts.ready == replicas() && counts.pods == replicas();
  const std::string& current = done ? snapshot_.update.name : snapshot_.current.name;
  // create() may read this count before a plan has seen the pod terminate.
  const auto replaced = std::ranges::count_if(plan_.removed_pods, [&](const PodPtr& pod) {
    return current != snapshot_.update.name && pod->labels()[kRevisionLabel] == current;
  });
  plan_.status = Document(set_.status());
  plan_.status.edit()
      .set_observed_generation(omit_empty(set_.generation()))
      .set_replicas(counts.pods)
      .set_ready_replicas(omit_empty(counts.ready))
      .set_current_replicas(omit_empty(pods_.count_at_revision(current) - replaced))
      .set_updated_replicas(omit_empty(updated))
      .set_current_revision(current)
      .set_update_revision(snapshot_.update.name)
      .set_collision_count(snapshot_.collisions)
      .set_available_replicas(counts.available);
}

}  // namespace

WorkloadEvent stateful_pod_event(Write::Type type, std::string_view set, std::string_view pod,
                                 std::string_view error) {
  const auto describe = [&](const char* verb, const char* success, const char* failure) {
    const std::string about = fmt::format("{} Pod {} in StatefulSet {}", verb, pod, set);
    if (error.empty()) return WorkloadEvent{"Normal", success, about + " successful"};
    return WorkloadEvent{"Warning", failure, fmt::format("{} failed error: {}", about, error)};
  };
  if (type == Write::Type::create) return describe("Create", "SuccessfulCreate", "FailedCreate");
  if (type == Write::Type::remove) return describe("Delete", "SuccessfulDelete", "FailedDelete");
  return describe("Update", "SuccessfulUpdate", "FailedUpdate");
}

StatefulPlan plan_stateful_set(const StatefulSetSnapshot& snapshot, StatefulTally& pods,
                               WallTime now) {
  const std::chrono::seconds min_ready(snapshot.set->spec().min_ready_seconds());
  const std::optional<Duration> next_available = pods.update_availability(min_ready, now);
  return StatefulPlanner(snapshot, pods).run(next_available);
}

}  // namespace skiff::controllers
