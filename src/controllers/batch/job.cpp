// The Job controller: runs pods to completion.
#include "batch/job.hpp"

#include "batch/job_tally.hpp"
#include "burst.hpp"
#include "pod_control.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kControllerName = "kubernetes.io/job-controller";  // in spec.managedBy

bool managed_externally(const api::Object& job) {
  return job["spec"]["managedBy"].as_string_or(kControllerName) != kControllerName;
}

// Removes the tracking finalizer from pods whose Job no longer exists, so that they can be deleted.
// Its keys are pods.
class OrphanPodController final : public LoopController {
 public:
  explicit OrphanPodController(Context context)
      : LoopController(context),
        jobs_(informer(resources::kJobs)),
        pods_(informer(resources::kPods)) {
    pods_.add_index(ControllerRefManager::kIndex, ControllerRefManager::index_keys);
  }

  std::string_view name() const override { return "job-stray-pods"; }

  void watch(WorkQueue& queue) override {
    pods_.add_handler([this, &queue](const ObjectPtr&, const ObjectPtr& current) {
      if (current && is_orphan(*current)) queue.add(current->key());
    });
    jobs_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (current && job_end(current->root()).is_null()) return;
      const api::Object& job = current ? *current : *previous;
      for (const ObjectPtr& pod : pods_.by_index(ControllerRefManager::kIndex, job.uid())) {
        if (has_job_finalizer(pod->root())) queue.add(pod->key());
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr pod = pods_.get(key);
    if (!pod || !is_orphan(*pod)) co_return outcome;
    Ref at = resources::kPods.at(key);
    client::WriteOptions options;
    const auto released = co_await context_.client->patch(at, api::PatchType::strategic,
                                                          release_patch(*pod), options);
    if (released) {
      outcome.wrote(pods_, **released);
    } else if (released.error().code != Code::not_found) {
      co_return released.error();
    }
    co_return outcome;
  }

 private:
  bool is_orphan(const api::Object& pod) const {
    if (!has_job_finalizer(pod.root())) return false;
    const Value* owner = api::controller_of(pod.root());
    if (owner == nullptr) return true;
    if ((*owner)["kind"].as_string() != "Job") return false;
    const ObjectPtr job = jobs_.get(pod.ns(), (*owner)["name"].as_string());
    if (!job || job->uid() != (*owner)["uid"].as_string()) return true;
    return !managed_externally(*job) && !job_end(job->root()).is_null();
  }

  Informer& jobs_;
  Informer& pods_;
};

class JobController final : public LoopController {
 public:
  explicit JobController(Context context)
      : LoopController(context),
        jobs_(informer(resources::kJobs)),
        pods_(
            context, jobs_, informer(resources::kPods), "Job",
            [](const api::Object& job) {
              return api::LabelSelector::from(job["spec"]["selector"]);
            },
            kJobFinalizer),
        control_(context, pods_.informer()),
        tallies_(context.env, "job", pods_),
        strays_(context) {}

  std::string_view name() const override { return "job"; }
  void start(TaskGroup& group) override {
    LoopController::start(group);
    strays_.start(group);
  }
  void watch(WorkQueue& queue) override {
    pods_.watch(queue, kMaxStatusDelay);
    tallies_.watch();
    jobs_.add_handler([this](const ObjectPtr& previous, const ObjectPtr& current) {
      pods_.owner_changed(previous, current);
    });
  }
  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Task<Result<Outcome>> expire(ObjectPtr job);
  Task<Result<void>> apply_plan(ObjectPtr job, JobPlan plan, Outcome* outcome);
  Task<Result<void>> release(std::vector<ObjectPtr> pods, Outcome* outcome);
  void report(const api::Object& job, const Value& status) const;

  Informer& jobs_;
  ControllerRefManager pods_;
  PodControl control_;
  OwnerTallies<JobTally> tallies_;
  OrphanPodController strays_;
};

Task<Result<Outcome>> JobController::reconcile(NamespacedName key) {
  const ObjectPtr job = jobs_.get(key);
  Outcome outcome;
  const bool ended = job && !job_end(job->root()).is_null();
  if (!job || ended || managed_externally(*job)) {
    tallies_.erase(key);
    if (!ended) co_return outcome;
    auto expired = co_await expire(job);
    co_return expired;
  }
  SKIFF_CO_TRY(const auto tally, co_await tallies_.claimed(job, &outcome));
  tallies_.pacer().examine(tally->finished().size());
  JobPlan plan = plan_job(*job, *tally, now());
  if (plan.waits_for_scheduler) event(*job, "Warning", kUnscheduledReason, kUnscheduledMessage);
  outcome.requeue_after = plan.requeue_after;
  const auto done = co_await apply_plan(job, std::move(plan), &outcome);
  if (!done) outcome.retry = done.error();
  co_return outcome;
}

// Deletes a job that ended, when its time to live after that is over.
Task<Result<Outcome>> JobController::expire(ObjectPtr job) {
  Outcome outcome;
  const Value& seconds = (*job)["spec"]["ttlSecondsAfterFinished"];
  if (seconds.is_null() || job->deleting()) co_return outcome;
  const WallTime ended = time_of(job_end(job->root())["lastTransitionTime"]).value_or(now());
  const Duration left = ended + std::chrono::seconds(seconds.as_int()) - now();
  if (left > Duration{}) {
    outcome.requeue_after = left;
    co_return outcome;
  }
  client::DeleteOptions options;
  options.propagation_policy = "Foreground";
  options.uid = job->uid();
  // The precondition protects a Job whose TTL was just extended.
  options.resource_version = job->resource_version();
  Ref at = resources::kJobs.at(job->key());
  const auto removed = co_await context_.client->remove(at, options);
  if (removed) {
    outcome.removed(jobs_, *job);
  } else if (removed.error().code != Code::not_found) {
    co_return removed.error();
  }
  co_return outcome;
}

Task<Result<void>> JobController::apply_plan(ObjectPtr job, JobPlan plan, Outcome* outcome) {
  std::vector<ObjectPtr> held;
  for (const ObjectPtr& pod : plan.uncounted) {
    if (has_job_finalizer(pod->root())) held.push_back(pod);
  }
  SKIFF_CO_CHECK(co_await release(std::move(held), outcome));
  SKIFF_CO_CHECK(co_await control_.remove(job, std::move(plan.uncounted), outcome));
  SKIFF_CO_CHECK(co_await control_.remove(job, std::move(plan.removed), outcome));
  const auto planned = static_cast<std::int64_t>(plan.created.size());
  const auto created = co_await control_.create(job, std::move(plan.created), outcome);
  if (!created) {
    // The next sync reports these pods, once they are in the cache.
    set_count(plan.status, "active", plan.status["active"].as_int() - planned);
  }
  const Value status = plan.status;
  SKIFF_CO_CHECK(co_await store_status(jobs_, job, std::move(plan.status), outcome));
  report(*job, status);
  SKIFF_CO_CHECK(co_await release(std::move(plan.released), outcome));
  co_return created;
}

Task<Result<void>> JobController::release(std::vector<ObjectPtr> pods, Outcome* outcome) {
  if (pods.empty()) co_return Result<void>{};
  std::vector<Write> writes;
  for (const ObjectPtr& pod : pods) {
    Write write;
    write.type = Write::Type::patch;
    write.ref = resources::kPods.at(pod->key());
    write.patch_type = api::PatchType::strategic;
    write.object = release_patch(*pod);
    writes.push_back(std::move(write));
  }
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  for (const auto& result : results) {
    if (result) {
      outcome->wrote(pods_.informer(), **result);
    } else if (result.error().code != Code::not_found) {
      co_return result.error();
    }
  }
  co_return Result<void>{};
}

// Records Events for status transitions.
void JobController::report(const api::Object& job, const Value& status) const {
  const auto turned = [&](const char* type, const char* to) {
    const Value& before = api::find_condition(job["status"], type);
    const Value& after = api::find_condition(status, type);
    return after["status"].as_string() == to && before["status"] != after["status"];
  };
  if (turned("Suspended", "True")) event(job, "Normal", "Suspended", "Job suspended");
  if (turned("Suspended", "False")) event(job, "Normal", "Resumed", "Job resumed");
  if (turned("Complete", "True")) event(job, "Normal", "Completed", "Job completed");
  if (turned("Failed", "True")) {
    const Value& reason = api::find_condition(status, "Failed");
    event(job, "Warning", reason["reason"].as_string(), reason["message"].as_string());
  }
}

}  // namespace

std::unique_ptr<Controller> make_job(Context context, const Options&) {
  return std::make_unique<JobController>(context);
}

}  // namespace skiff::controllers
