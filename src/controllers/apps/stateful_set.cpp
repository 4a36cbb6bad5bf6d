// The StatefulSet controller: pods with stable names and storage.
#include "apps/stateful_set.hpp"

#include "apps/revisions.hpp"
#include "burst.hpp"
#include "pod_control.hpp"

namespace skiff::controllers {
namespace {

// A write and its Event text: "Create Pod web-0 in StatefulSet web successful".
struct Step {
  Write write;
  const Informer* cache;
  const char* verb;
  std::string subject;
  ObjectPtr before;  // removals
};

class StatefulSetController final : public LoopController {
 public:
  explicit StatefulSetController(Context context)
      : LoopController(context),
        sets_(informer(resources::kStatefulSets)),
        claims_(informer(resources::kPersistentVolumeClaims)),
        pods_(context, sets_, informer(resources::kPods), "StatefulSet",
              [](const api::Object& set) {
                return api::LabelSelector::from(set["spec"]["selector"]);
              }),
        revisions_(context, sets_, "StatefulSet", "controller.kubernetes.io/hash"),
        tallies_(context.env, "statefulset", pods_,
                 std::bind_front(&StatefulSetController::new_tally, this)) {}

  std::string_view name() const override { return "statefulset"; }
  void watch(WorkQueue& queue) override;
  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  void claim_changed(const api::Object& claim);
  std::shared_ptr<StatefulTally> new_tally(ObjectPtr set, api::LabelSelector selector,
                                           std::vector<ObjectPtr> pods) const;
  Task<Result<void>> apply_plan(ObjectPtr set, StatefulPlan plan, Outcome* outcome);
  // Adds the subjects of the steps that fail to `failed`.
  Task<Result<void>> write(ObjectPtr set, std::vector<Step> steps, Outcome* outcome,
                           std::set<std::string>* failed);

  Informer& sets_;
  Informer& claims_;
  ControllerRefManager pods_;
  Revisions revisions_;
  OwnerTallies<StatefulTally> tallies_;
};

void StatefulSetController::watch(WorkQueue& queue) {
  pods_.watch(queue, kMaxStatusDelay);
  tallies_.watch();
  sets_.add_handler([this](const ObjectPtr& previous, const ObjectPtr& current) {
    pods_.owner_changed(previous, current);
  });
  revisions_.watch(queue);
  claims_.add_handler([this](const ObjectPtr& previous, const ObjectPtr& current) {
    const auto inputs = [](const api::Object& claim) {
      return std::tie(claim.metadata()["deletionTimestamp"], claim.metadata()["ownerReferences"]);
    };
    if (previous && current && inputs(*previous) == inputs(*current)) return;
    claim_changed(current ? *current : *previous);
  });
}

// PVCs are named TEMPLATE-SET-ORDINAL, and each of the first two may have dashes.
void StatefulSetController::claim_changed(const api::Object& claim) {
  const std::string& name = claim.name();
  const std::size_t last = name.rfind('-');
  for (std::size_t dash = name.find('-'); dash < last; dash = name.find('-', dash + 1)) {
    const NamespacedName key{claim.ns(), name.substr(dash + 1, last - dash - 1)};
    const std::string pod = name.substr(dash + 1);
    if (const auto tally = tallies_.find(key))
      tally->record(pod, pods_.informer().get(key.ns, pod));
    if (const ObjectPtr set = sets_.get(key)) pods_.enqueue_batched(*set);
  }
}

std::shared_ptr<StatefulTally> StatefulSetController::new_tally(ObjectPtr set,
                                                                api::LabelSelector selector,
                                                                std::vector<ObjectPtr> pods) const {
  FindClaim find_claim = [this, ns = set->ns()](const std::string& name) {
    return claims_.get(ns, name);
  };
  return std::make_shared<StatefulTally>(std::move(set), std::move(selector), std::move(pods),
                                         std::move(find_claim));
}

StatefulView make_view(const ObjectPtr& set, const History& history) {
  StatefulView view;
  view.set = set;
  if (!history.update) {  // being deleted: only counts its pods
    view.update.name = (*set)["status"]["updateRevision"].as_string();
    view.current.name = (*set)["status"]["currentRevision"].as_string();
    return view;
  }
  view.update = {history.update->name(), template_of(*history.update)};
  const ObjectPtr current = history.find((*set)["status"]["currentRevision"].as_string());
  view.current = current ? TemplateRevision{current->name(), template_of(*current)} : view.update;
  view.collisions = history.collisions;
  return view;
}

Task<Result<Outcome>> StatefulSetController::reconcile(NamespacedName key) {
  const ObjectPtr set = sets_.get(key);
  Outcome outcome;
  if (!set) {
    tallies_.erase(key);
    co_return outcome;
  }
  History history;
  if (!set->deleting()) {
    SKIFF_CO_TRY(history, co_await revisions_.sync(set, &outcome));
  }
  SKIFF_CO_TRY(const auto tally, co_await tallies_.claimed(set, &outcome));
  const StatefulView view = make_view(set, history);
  StatefulPlan plan = plan_stateful_set(view, *tally, now());
  if (plan.waits_for_scheduler) event(*set, "Warning", kUnscheduledReason, kUnscheduledMessage);
  outcome.requeue_after = plan.requeue_after;
  Value status = std::move(plan.status);
  const Result<void> done = co_await apply_plan(set, std::move(plan), &outcome);
  if (!done) outcome.retry = done.error();
  const auto stored = co_await store_status(sets_, set, std::move(status), &outcome);
  if (!stored) outcome.retry = stored.error();
  std::set<std::string> live{view.current.name, view.update.name};
  for (const ObjectPtr& revision : history.all) {
    if (tally->has_revision(revision->name())) live.insert(revision->name());
  }
  const Result<void> cut = co_await revisions_.truncate(set, history, std::move(live), &outcome);
  if (!cut) outcome.retry = cut.error();
  co_return outcome;
}

Task<Result<void>> StatefulSetController::apply_plan(ObjectPtr set, StatefulPlan plan,
                                                     Outcome* outcome) {
  std::vector<Step> first;
  std::vector<Step> then;
  const auto add = [&](std::vector<Step>& to, Write::Type type, const Informer& cache,
                       const char* verb, std::string subject, Value object) {
    Write write;
    write.type = type;
    write.ref = cache.ref().in(set->ns());
    if (type == Write::Type::update) write.ref.name = object["metadata"]["name"].as_string();
    write.object = std::move(object);
    to.push_back({std::move(write), &cache, verb, std::move(subject), nullptr});
  };
  const auto pod = [](const std::string& name) { return "Pod " + name; };
  const auto claim = [](const std::string& name) { return "Claim " + name; };
  for (Value& object : plan.new_claims) {
    const std::string name = object["metadata"]["name"].as_string();
    add(first, Write::Type::create, claims_, "Create", claim(name), std::move(object));
  }
  std::vector<std::string> changed;
  for (Value& object : plan.changed_claims) {
    changed.push_back(claim(object["metadata"]["name"].as_string()));
    add(first, Write::Type::update, claims_, "Update", changed.back(), std::move(object));
  }
  std::set<std::string> failed;
  const Result<void> prepared = co_await write(set, std::move(first), outcome, &failed);
  // No pod may be deleted while a PVC has the wrong owner. A missing PVC delays only its own pod.
  if (std::ranges::any_of(changed, [&](const auto& subject) { return failed.contains(subject); })) {
    co_return prepared;
  }
  const auto is_missing = [&](const Value& volume) {
    return failed.contains(claim(volume["persistentVolumeClaim"]["claimName"].as_string()));
  };
  for (Value& object : plan.new_pods) {
    if (std::ranges::any_of(object["spec"]["volumes"].items(), is_missing)) continue;
    const std::string name = object["metadata"]["name"].as_string();
    add(then, Write::Type::create, pods_.informer(), "Create", pod(name), std::move(object));
  }
  for (Value& object : plan.changed_pods) {
    const std::string name = object["metadata"]["name"].as_string();
    add(then, Write::Type::update, pods_.informer(), "Update", pod(name), std::move(object));
  }
  for (const ObjectPtr& object : plan.removed_pods) {
    add(then, Write::Type::remove, pods_.informer(), "Delete", pod(object->name()), Value());
    then.back().write.ref.name = object->name();
    then.back().write.delete_options.uid = object->uid();
    then.back().before = object;
  }
  SKIFF_CO_CHECK(co_await write(set, std::move(then), outcome, &failed));
  co_return prepared;
}

Task<Result<void>> StatefulSetController::write(ObjectPtr set, std::vector<Step> steps,
                                                Outcome* outcome, std::set<std::string>* failed) {
  if (steps.empty()) co_return Result<void>{};
  std::vector<Write> writes;
  for (Step& step : steps) writes.push_back(std::move(step.write));
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  std::optional<Error> first;
  for (std::size_t i = 0; i < results.size(); ++i) {
    const Step& step = steps[i];
    const std::string about =
        std::string(step.verb) + " " + step.subject + " in StatefulSet " + set->name();
    if (results[i]) {
      if (step.before) {
        outcome->removed(*step.cache, *step.before);
      } else {
        outcome->wrote(*step.cache, **results[i]);
      }
      event(*set, "Normal", "Successful" + std::string(step.verb), about + " successful");
      continue;
    }
    const Error& error = results[i].error();
    if ((step.before && error.code == Code::not_found) || namespace_terminating(error)) continue;
    if (!first) first = error;
    failed->insert(step.subject);
    event(*set, "Warning", "Failed" + std::string(step.verb),
          about + " failed error: " + error.message);
  }
  if (first) co_return *first;
  co_return Result<void>{};
}

}  // namespace

std::unique_ptr<Controller> make_stateful_set(Context context, const Options&) {
  return std::make_unique<StatefulSetController>(context);
}

}  // namespace skiff::controllers
