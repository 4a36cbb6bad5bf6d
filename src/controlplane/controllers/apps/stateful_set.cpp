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

class StatefulSetController final : public LoopController {
 public:
  explicit StatefulSetController(Context context) : LoopController(context, "statefulset") {
    claims_.add_index(kClaimsByOwner, [](corev1::PersistentVolumeClaim claim) {
      std::vector<std::string> uids;
      for (const auto owner : claim.metadata().owner_references()) uids.push_back(owner.uid());
      return uids;
    });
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
  // These record errors in `outcome`. write_claims() removes from the plan what must wait.
  Task<void> write_claims(Ptr<appsv1::StatefulSet> set, StatefulPlan* plan, Outcome* outcome);
  Task<void> write_pods(Ptr<appsv1::StatefulSet> set, StatefulPlan plan, Outcome* outcome);
  void report(appsv1::StatefulSet set, const WorkloadEvent& planned) const {
    event(set, planned.type, planned.reason, planned.message);
  }

  CachedResource<appsv1::StatefulSet> sets_ = resource<appsv1::StatefulSet>();
  CachedResource<corev1::PersistentVolumeClaim> claims_ = resource<corev1::PersistentVolumeClaim>();
  ControllerRefManager<corev1::Pod> pods_{*this, sets_, kMaxStatusDelay};
  Revisions<appsv1::StatefulSet> revisions_{*this, sets_, "controller.kubernetes.io/hash"};
  OwnerTallies<StatefulTally> tallies_{*this, pods_,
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
  co_await write_claims(set, &plan, &outcome);
  for (const WorkloadEvent& planned : plan.events) report(*set, planned);
  co_await write_pods(set, std::move(plan), &outcome);
  retry_if_failed(co_await sets_.store_status(set, std::move(status), &outcome), &outcome);
  std::set<std::string> live{snapshot.current.name, snapshot.update.name};
  for (const RevisionPtr& revision : history.all) {
    if (tally->has_revision(revision->name())) live.insert(revision->name());
  }
  retry_if_failed(co_await revisions_.truncate(set, history, std::move(live), &outcome), &outcome);
  co_return outcome;
}

Task<void> StatefulSetController::write_claims(Ptr<appsv1::StatefulSet> set, StatefulPlan* plan,
                                               Outcome* outcome) {
  std::vector<Write> writes;
  std::vector<std::string> names;
  for (ClaimDocument& claim : plan->new_claims) {
    names.push_back(claim->name());
    writes.push_back(create_write(claims_.ref(), std::move(claim)));
  }
  const std::size_t creations = writes.size();
  for (ClaimDocument& claim : plan->changed_claims) {
    // While another owner's pod has the name, the set must not take over its PVCs.
    const PodPtr user = pods_.resource().get(set->ns(), pod_of_claim(*set, claim->name()));
    const auto collides = [&](const auto& pod) { return pod->name() == user->name(); };
    if (user && is_controller_of(*set, *claim) && std::ranges::any_of(plan->new_pods, collides))
      continue;
    names.push_back(claim->name());
    writes.push_back(update_write(claims_.ref(), std::move(claim)));
  }
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  std::set<std::string> lacking;  // a missing PVC delays only its own pod
  for (std::size_t i = 0; i < results.size(); ++i) {
    const std::string pod = pod_of_claim(*set, names[i]);
    const std::string user = fmt::format("Pod {} in StatefulSet {}", pod, set->name());
    if (results[i]) {
      outcome->wrote(claims_.untyped(), **results[i]);
      if (i >= creations) continue;
      event(*set, "Normal", "SuccessfulCreate",
            fmt::format("Create Claim {} {} success", names[i], user));
      continue;
    }
    const Error& error = results[i].error();
    if (namespace_terminating(error)) continue;
    outcome->retry = error;
    if (i >= creations) {
      *plan = StatefulPlan();  // no pod may be deleted while a PVC has the wrong owner
      if (error.code == Code::conflict) continue;
      const auto cause = fmt::format("could not update claim {}: {}", names[i], error.message);
      report(*set, stateful_pod_event(Write::Type::update, set->name(), pod, cause));
      continue;
    }
    lacking.insert(pod);
    if (error.code == Code::already_exists) continue;
    event(*set, "Warning", "FailedCreate",
          fmt::format("Create Claim {} for {} failed error: {}", names[i], user, error.message));
    const auto cause = fmt::format("failed to create PVC {}: {}", names[i], error.message);
    report(*set, stateful_pod_event(Write::Type::create, set->name(), pod, cause));
  }
  std::erase_if(plan->new_pods, [&](const auto& pod) { return lacking.contains(pod->name()); });
}

Task<void> StatefulSetController::write_pods(Ptr<appsv1::StatefulSet> set, StatefulPlan plan,
                                             Outcome* outcome) {
  const Informer& cache = pods_.resource().untyped();
  std::vector<Write> writes;
  std::vector<std::pair<Write::Type, std::string>> subjects;
  for (Document<corev1::Pod>& pod : plan.new_pods) {
    subjects.emplace_back(Write::Type::create, pod->name());
    writes.push_back(create_write(cache.ref(), std::move(pod)));
  }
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
      if (error.code == Code::already_exists || error.code == Code::conflict) continue;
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
