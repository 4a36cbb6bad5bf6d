// The StatefulSet controller: pods with stable names and storage.
#include "apps/stateful_set.hpp"

#include "apps/revisions.hpp"
#include "writes.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kClaimsByOwner = "owner UID";

// The name of the pod that uses a PVC of `set`.
std::string pod_of_claim(appsv1::StatefulSet set, const std::string& claim) {
  return set.name() + claim.substr(claim.rfind('-'));
}

// Creates the PVCs and pods of one plan. A quota or policy that refuses two replicas would refuse
// the rest too, so it stops then. Errors are recorded in `outcome`.
class ReplicaCreator {
 public:
  // The arguments must outlive this object.
  ReplicaCreator(const Context& context, const StatefulSetSnapshot& snapshot,
                 const FindClaim& find_claim, Outcome* outcome)
      : context_(context),
        snapshot_(snapshot),
        set_(*snapshot.set),
        rules_(set_, find_claim),
        outcome_(outcome) {}

  Task<void> create(std::span<const NewReplica> replicas);

 private:
  using Next = SlowStart::Next;

  Task<Next> create_claims(std::span<const NewReplica> replicas);
  Task<Next> create_pods(std::span<const NewReplica> replicas);
  void report_claim(std::int64_t ordinal, const std::string& claim,
                    const Result<ObjectPtr>& created) const;
  void report_pod(std::int64_t ordinal, std::string_view error) const;
  Next record(const Ref& collection, std::int64_t ordinal, const Result<ObjectPtr>& created);

  const Context& context_;
  const StatefulSetSnapshot& snapshot_;
  appsv1::StatefulSet set_;
  ReplicaRules rules_;
  Outcome* outcome_;
  SlowStart claims_{context_.client};
  SlowStart pods_{context_.client};
  std::set<std::int64_t> refused_;
};

// The others are races, which the next reconcile resolves.
bool deserves_event(const Error& error) {
  return !namespace_terminating(error) && error.code != Code::already_exists &&
         error.code != Code::conflict;
}

Task<void> ReplicaCreator::create(std::span<const NewReplica> replicas) {
  while (!replicas.empty()) {
    const auto batch = replicas.first(std::min(pods_.batch_size(), replicas.size()));
    replicas = replicas.subspan(batch.size());
    if (co_await create_claims(batch) == Next::stop) break;
    if (co_await create_pods(batch) == Next::stop) break;
  }
}

Task<SlowStart::Next> ReplicaCreator::create_claims(std::span<const NewReplica> replicas) {
  std::vector<std::pair<std::int64_t, corev1::PersistentVolumeClaim>> claims;
  for (const NewReplica& replica : replicas) {
    for (const auto claim_template : replica.claim_templates)
      claims.emplace_back(replica.ordinal, claim_template);
  }
  const auto build = [&](std::size_t i) {
    const auto& [ordinal, claim_template] = claims[i];
    return create_write(resources::kPersistentVolumeClaims,
                        rules_.new_claim(claim_template, ordinal));
  };
  const auto report = [&](std::size_t i, const Result<ObjectPtr>& created) {
    const auto& [ordinal, claim_template] = claims[i];
    report_claim(ordinal, rules_.claim_name(claim_template, ordinal), created);
    return record(resources::kPersistentVolumeClaims, ordinal, created);
  };
  co_return co_await claims_.create(claims.size(), build, report);
}

Task<SlowStart::Next> ReplicaCreator::create_pods(std::span<const NewReplica> replicas) {
  std::vector<const NewReplica*> pods;
  for (const NewReplica& replica : replicas) {
    if (replica.revision && !refused_.contains(replica.ordinal)) pods.push_back(&replica);
  }
  const auto build = [&](std::size_t i) {
    return create_write(resources::kPods,
                        rules_.new_pod(snapshot_.*pods[i]->revision, pods[i]->ordinal));
  };
  const auto report = [&](std::size_t i, const Result<ObjectPtr>& created) {
    if (created || deserves_event(created.error()))
      report_pod(pods[i]->ordinal, created ? "" : created.error().message);
    return record(resources::kPods, pods[i]->ordinal, created);
  };
  co_return co_await pods_.create(pods.size(), build, report);
}

void ReplicaCreator::report_claim(std::int64_t ordinal, const std::string& claim,
                                  const Result<ObjectPtr>& created) const {
  const auto user = fmt::format("Pod {} in StatefulSet {}", rules_.pod_name(ordinal), set_.name());
  if (created) {
    context_.events->event(set_, "Normal", "SuccessfulCreate",
                           fmt::format("Create Claim {} {} success", claim, user));
  } else if (deserves_event(created.error())) {
    const std::string& cause = created.error().message;
    context_.events->event(
        set_, "Warning", "FailedCreate",
        fmt::format("Create Claim {} for {} failed error: {}", claim, user, cause));
    report_pod(ordinal, fmt::format("failed to create PVC {}: {}", claim, cause));
  }
}

void ReplicaCreator::report_pod(std::int64_t ordinal, std::string_view error) const {
  const WorkloadEvent event =
      stateful_pod_event(Write::Type::create, set_.name(), rules_.pod_name(ordinal), error);
  context_.events->event(set_, event.type, event.reason, event.message);
}

SlowStart::Next ReplicaCreator::record(const Ref& collection, std::int64_t ordinal,
                                       const Result<ObjectPtr>& created) {
  if (created) {
    outcome_->wrote(context_.informers->get(collection), **created);
  } else {
    refused_.insert(ordinal);
    if (!namespace_terminating(created.error())) outcome_->retry = created.error();
  }
  return refused_.size() < 2 ? Next::proceed : Next::stop;
}

class StatefulSetController final : public LoopController {
 public:
  explicit StatefulSetController(Context context) : LoopController(context, "statefulset") {
    claims_.add_index(kClaimsByOwner, [](corev1::PersistentVolumeClaim claim) {
      std::vector<std::string> uids;
      for (const auto owner : claim.metadata().owner_references()) uids.push_back(owner.uid());
      return uids;
    });
    index_on_arrival(sets_.untyped());
    pods_.reconciles_owners();
    on_change(claims_, [this](const ClaimPtr& previous, const ClaimPtr& current) {
      const auto inputs = [](corev1::PersistentVolumeClaim claim) {
        return std::tuple(std::string_view(claim.metadata().deletion_timestamp()),
                          claim.metadata().owner_references());
      };
      if (previous && current && inputs(*previous) == inputs(*current)) return;
      claim_changed(current ? *current : *previous);
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  void claim_changed(corev1::PersistentVolumeClaim claim);
  std::shared_ptr<StatefulTally> new_tally(Ptr<appsv1::StatefulSet> set,
                                           api::LabelSelector selector,
                                           std::vector<PodPtr> pods) const {
    FindClaim find_claim = [this, ns = set->ns()](const std::string& name) {
      return claims_.get(ns, name);
    };
    return std::make_shared<StatefulTally>(std::move(set), std::move(selector), std::move(pods),
                                           std::move(find_claim));
  }
  // These record errors in `outcome`. update_claims() removes from the plan what must wait.
  Task<void> update_claims(Ptr<appsv1::StatefulSet> set, StatefulPlan* plan, Outcome* outcome);
  Task<void> change_pods(Ptr<appsv1::StatefulSet> set, StatefulPlan plan, Outcome* outcome);
  void report(appsv1::StatefulSet set, const WorkloadEvent& planned) const {
    event(set, planned.type, planned.reason, planned.message);
  }

  CachedResource<appsv1::StatefulSet> sets_ = resource<appsv1::StatefulSet>();
  CachedResource<corev1::PersistentVolumeClaim> claims_ = resource<corev1::PersistentVolumeClaim>();
  ControllerRefManager<corev1::Pod> pods_{*this, sets_, kMaxStatusDelay};
  Revisions<appsv1::StatefulSet> revisions_{*this, sets_, "controller.kubernetes.io/hash"};
  OwnerTallies<StatefulTally> tallies_{*this, sets_, pods_,
                                       std::bind_front(&StatefulSetController::new_tally, this)};
};

// PVCs are named TEMPLATE-SET-ORDINAL, and each of the first two may have dashes.
void StatefulSetController::claim_changed(corev1::PersistentVolumeClaim claim) {
  const auto& name = claim.name();
  const std::size_t last = name.rfind('-');
  for (std::size_t dash = name.find('-'); dash < last; dash = name.find('-', dash + 1)) {
    const NamespacedName key{claim.ns(), name.substr(dash + 1, last - dash - 1)};
    const std::string pod = name.substr(dash + 1);
    if (const auto tally = tallies_.find(key))
      tally->record(pod, pods_.resource().get(key.ns, pod));
    if (const Ptr<appsv1::StatefulSet> set = sets_.get(key)) pods_.enqueue_batched(*set);
  }
}

StatefulSetSnapshot make_snapshot(const Ptr<appsv1::StatefulSet>& set, const History& history) {
  StatefulSetSnapshot snapshot;
  snapshot.set = set;
  if (!history.update) {  // being deleted: only counts its pods
    snapshot.update.name = set->status().update_revision();
    snapshot.current.name = set->status().current_revision();
    snapshot.collisions = set->status().collision_count();
    return snapshot;
  }
  snapshot.update = {history.update->name(), template_of(*history.update)};
  const RevisionPtr current = history.find(set->status().current_revision());
  snapshot.current =
      current ? TemplateRevision{current->name(), template_of(*current)} : snapshot.update;
  snapshot.collisions = history.collisions;
  return snapshot;
}

Task<Result<Outcome>> StatefulSetController::reconcile(NamespacedName key) {
  const Ptr<appsv1::StatefulSet> set = sets_.get(key);
  Outcome outcome;
  if (!set) {
    tallies_.erase(key);
    co_return outcome;
  }
  History history;
  if (!set->deleting()) {
    SKIFF_CO_TRY(history, co_await revisions_.sync(set, &outcome));
  }
  SKIFF_CO_TRY(const auto tally, co_await tallies_.claim_pods(set, &outcome));
  StatefulSetSnapshot snapshot = make_snapshot(set, history);
  if (set->spec().persistent_volume_claim_retention_policy().when_deleted() !=
      appsv1::PersistentVolumeClaimRetentionPolicyType::kDelete) {
    snapshot.owned_claims = claims_.by_index(kClaimsByOwner, set->uid());
  }
  StatefulPlan plan = plan_stateful_set(snapshot, *tally, now());
  outcome.requeue_after = plan.requeue_after;
  auto status = std::move(plan.status);
  const std::int64_t desired = replicas_or_default(set->spec());
  outcome.pending = status->replicas() != desired || status->available_replicas() != desired ||
                    status->updated_replicas() != desired;
  co_await update_claims(set, &plan, &outcome);
  for (const WorkloadEvent& planned : plan.events) report(*set, planned);
  ReplicaCreator creator(context_, snapshot, tally->find_claim(), &outcome);
  co_await creator.create(plan.new_replicas);
  co_await change_pods(set, std::move(plan), &outcome);
  retry_if_failed(co_await sets_.store_status(set, std::move(status), &outcome), &outcome);
  std::set<std::string> live{snapshot.current.name, snapshot.update.name};
  for (const RevisionPtr& revision : history.all) {
    if (tally->has_revision(revision->name())) live.insert(revision->name());
  }
  retry_if_failed(co_await revisions_.truncate(set, history, std::move(live), &outcome), &outcome);
  co_return outcome;
}

Task<void> StatefulSetController::update_claims(Ptr<appsv1::StatefulSet> set, StatefulPlan* plan,
                                                Outcome* outcome) {
  std::vector<Write> writes;
  std::vector<std::string> names;
  for (ClaimDocument& claim : plan->changed_claims) {
    // While another owner's pod has the name, the set must not take over its PVCs.
    const PodPtr user = pods_.resource().get(set->ns(), pod_of_claim(*set, claim->name()));
    const auto collides = [&](const NewReplica& replica) {
      return replica.revision && replica.ordinal == ordinal_of(set->name(), user->name());
    };
    if (user && is_controller_of(*set, *claim) && std::ranges::any_of(plan->new_replicas, collides))
      continue;
    names.push_back(claim->name());
    writes.push_back(update_write(claims_.ref(), std::move(claim)));
  }
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (results[i]) {
      outcome->wrote(claims_.untyped(), **results[i]);
      continue;
    }
    const Error& error = results[i].error();
    if (namespace_terminating(error)) continue;
    outcome->retry = error;
    *plan = StatefulPlan();  // no pod may be deleted while a PVC has the wrong owner
    if (error.code == Code::conflict) continue;
    const auto cause = fmt::format("could not update claim {}: {}", names[i], error.message);
    const std::string pod = pod_of_claim(*set, names[i]);
    report(*set, stateful_pod_event(Write::Type::update, set->name(), pod, cause));
  }
}

Task<void> StatefulSetController::change_pods(Ptr<appsv1::StatefulSet> set, StatefulPlan plan,
                                              Outcome* outcome) {
  const Informer& cache = pods_.resource().untyped();
  std::vector<Write> writes;
  std::vector<std::pair<Write::Type, std::string>> subjects;
  for (Document<corev1::Pod>& pod : plan.changed_pods) {
    subjects.emplace_back(Write::Type::update, pod->name());
    writes.push_back(update_write(cache.ref(), std::move(pod)));
  }
  const std::size_t first_removed = writes.size();
  for (const PodPtr& pod : plan.removed_pods) {
    subjects.emplace_back(Write::Type::remove, pod->name());
    writes.push_back(delete_write(cache.ref(), *pod));
  }
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  for (std::size_t i = 0; i < results.size(); ++i) {
    std::string cause;
    if (i >= first_removed && (results[i] || results[i].error().code == Code::not_found)) {
      outcome->removed(cache, *plan.removed_pods[i - first_removed].object());
    } else if (results[i]) {
      outcome->wrote(cache, **results[i]);
    } else {
      const Error& error = results[i].error();
      if (namespace_terminating(error)) continue;
      outcome->retry = error;
      if (!deserves_event(error)) continue;
      cause = error.message;
    }
    report(*set, stateful_pod_event(subjects[i].first, set->name(), subjects[i].second, cause));
  }
}

}  // namespace

std::unique_ptr<Controller> make_stateful_set(Context context, const Options&) {
  return std::make_unique<StatefulSetController>(context);
}

}  // namespace skiff::controllers
