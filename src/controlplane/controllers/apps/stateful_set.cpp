// The StatefulSet controller: pods with stable names and storage.
#include "apps/stateful_set.hpp"

#include "apps/revisions.hpp"
#include "burst.hpp"
#include "writes.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kClaimsByOwner = "owner UID";

// A write and its Event text: "Create Pod web-0 in StatefulSet web successful".
struct ReportedWrite {
  Write write;
  const Informer* cache;
  const char* verb;
  std::string subject;
  PodPtr removed;  // null unless the write is a deletion
};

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
                                           std::vector<PodPtr> pods) const;
  Task<Result<void>> apply_plan(Ptr<appsv1::StatefulSet> set, StatefulPlan plan, Outcome* outcome);
  // Adds the subjects of the steps that fail to `failed`.
  Task<Result<void>> execute(Ptr<appsv1::StatefulSet> set, std::vector<ReportedWrite> steps,
                             Outcome* outcome, std::set<std::string>* failed);

  CachedResource<appsv1::StatefulSet> sets_ = resource<appsv1::StatefulSet>();
  CachedResource<corev1::PersistentVolumeClaim> claims_ = resource<corev1::PersistentVolumeClaim>();
  ControllerRefManager<corev1::Pod> pods_{*this, sets_, kMaxStatusDelay};
  Revisions<appsv1::StatefulSet> revisions_{*this, sets_, "controller.kubernetes.io/hash"};
  OwnerTallies<StatefulTally> tallies_{*this, pods_,
                                       std::bind_front(&StatefulSetController::new_tally, this)};
};

// PVCs are named TEMPLATE-SET-ORDINAL, and each of the first two may have dashes.
void StatefulSetController::claim_changed(corev1::PersistentVolumeClaim claim) {
  const std::string& name = claim.name();
  const std::size_t last = name.rfind('-');
  for (std::size_t dash = name.find('-'); dash < last; dash = name.find('-', dash + 1)) {
    const NamespacedName key{claim.ns(), name.substr(dash + 1, last - dash - 1)};
    const std::string pod = name.substr(dash + 1);
    if (const auto tally = tallies_.find(key))
      tally->record(pod, pods_.resource().get(key.ns, pod));
    if (const Ptr<appsv1::StatefulSet> set = sets_.get(key)) pods_.enqueue_batched(*set);
  }
}

std::shared_ptr<StatefulTally> StatefulSetController::new_tally(Ptr<appsv1::StatefulSet> set,
                                                                api::LabelSelector selector,
                                                                std::vector<PodPtr> pods) const {
  FindClaim find_claim = [this, ns = set->ns()](const std::string& name) {
    return claims_.get(ns, name);
  };
  return std::make_shared<StatefulTally>(std::move(set), std::move(selector), std::move(pods),
                                         std::move(find_claim));
}

StatefulSetSnapshot make_snapshot(const Ptr<appsv1::StatefulSet>& set, const History& history) {
  StatefulSetSnapshot snapshot;
  snapshot.set = set;
  if (!history.update) {  // being deleted: only counts its pods
    snapshot.update.name = set->status().update_revision();
    snapshot.current.name = set->status().current_revision();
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
  if (plan.waits_for_scheduler) event(*set, "Warning", kUnscheduledReason, kUnscheduledMessage);
  outcome.requeue_after = plan.requeue_after;
  auto status = std::move(plan.status);
  const Result<void> done = co_await apply_plan(set, std::move(plan), &outcome);
  if (!done) outcome.retry = done.error();
  const auto stored = co_await sets_.store_status(set, std::move(status), &outcome);
  if (!stored) outcome.retry = stored.error();
  std::set<std::string> live{snapshot.current.name, snapshot.update.name};
  for (const RevisionPtr& revision : history.all) {
    if (tally->has_revision(revision->name())) live.insert(revision->name());
  }
  const Result<void> truncated =
      co_await revisions_.truncate(set, history, std::move(live), &outcome);
  if (!truncated) outcome.retry = truncated.error();
  co_return outcome;
}

Task<Result<void>> StatefulSetController::apply_plan(Ptr<appsv1::StatefulSet> set,
                                                     StatefulPlan plan, Outcome* outcome) {
  const auto claim = [](const std::string& name) { return "Claim " + name; };
  const Informer* claims = &claims_.untyped();
  std::vector<ReportedWrite> claim_writes;
  for (ClaimDocument& object : plan.new_claims) {
    const std::string subject = claim(object->name());
    claim_writes.push_back(
        {create_write(claims->ref(), std::move(object)), claims, "Create", subject, nullptr});
  }
  std::vector<std::string> changed;
  for (ClaimDocument& object : plan.changed_claims) {
    const std::string& subject = changed.emplace_back(claim(object->name()));
    claim_writes.push_back(
        {update_write(claims->ref(), std::move(object)), claims, "Update", subject, nullptr});
  }
  std::set<std::string> failed;
  const Result<void> prepared = co_await execute(set, std::move(claim_writes), outcome, &failed);
  // No pod may be deleted while a PVC has the wrong owner. A missing PVC delays only its own pod.
  if (std::ranges::any_of(changed, [&](const auto& subject) { return failed.contains(subject); })) {
    co_return prepared;
  }
  const auto is_missing = [&](corev1::Volume volume) {
    return failed.contains(claim(volume.persistent_volume_claim().claim_name()));
  };
  const Informer* pods = &pods_.resource().untyped();
  std::vector<ReportedWrite> pod_writes;
  for (Document<corev1::Pod>& pod : plan.new_pods) {
    if (std::ranges::any_of(pod->spec().volumes(), is_missing)) continue;
    const std::string subject = "Pod " + pod->name();
    pod_writes.push_back(
        {create_write(pods->ref(), std::move(pod)), pods, "Create", subject, nullptr});
  }
  for (Document<corev1::Pod>& pod : plan.changed_pods) {
    const std::string subject = "Pod " + pod->name();
    pod_writes.push_back(
        {update_write(pods->ref(), std::move(pod)), pods, "Update", subject, nullptr});
  }
  for (const PodPtr& pod : plan.removed_pods) {
    pod_writes.push_back(
        {delete_write(pods->ref(), *pod), pods, "Delete", "Pod " + pod->name(), pod});
  }
  SKIFF_CO_CHECK(co_await execute(set, std::move(pod_writes), outcome, &failed));
  co_return prepared;
}

Task<Result<void>> StatefulSetController::execute(Ptr<appsv1::StatefulSet> set,
                                                  std::vector<ReportedWrite> steps,
                                                  Outcome* outcome, std::set<std::string>* failed) {
  if (steps.empty()) co_return Result<void>{};
  std::vector<Write> writes;
  for (ReportedWrite& step : steps) writes.push_back(std::move(step.write));
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  std::optional<Error> first_error;
  for (std::size_t i = 0; i < results.size(); ++i) {
    const ReportedWrite& step = steps[i];
    const std::string about =
        std::string(step.verb) + " " + step.subject + " in StatefulSet " + set->name();
    if (results[i]) {
      if (step.removed) {
        outcome->removed(*step.cache, *step.removed.object());
      } else {
        outcome->wrote(*step.cache, **results[i]);
      }
      event(*set, "Normal", "Successful" + std::string(step.verb), about + " successful");
      continue;
    }
    const Error& error = results[i].error();
    if ((step.removed && error.code == Code::not_found) || namespace_terminating(error)) continue;
    if (!first_error) first_error = error;
    failed->insert(step.subject);
    event(*set, "Warning", "Failed" + std::string(step.verb),
          about + " failed error: " + error.message);
  }
  if (first_error) co_return *first_error;
  co_return Result<void>{};
}

}  // namespace

std::unique_ptr<Controller> make_stateful_set(Context context, const Options&) {
  return std::make_unique<StatefulSetController>(context);
}

}  // namespace skiff::controllers
