// The CronJob controller: creates Jobs on a schedule.
#include "batch/cron_job.hpp"

#include "batch/job_cache.hpp"
#include "controller_ref_manager.hpp"

namespace skiff::controllers {
namespace {

class CronJobController final : public LoopController {
 public:
  explicit CronJobController(Context context) : LoopController(context, "cronjob") {
    on_change(crons_, [this](const auto& previous, const auto& current) {
      if (!previous) return;
      edited_.erase(previous->key());
      if (current && (previous->spec().schedule() != current->spec().schedule() ||
                      previous->spec().time_zone() != current->spec().time_zone())) {
        edited_[current->key()] = now();
      }
    });
    index_on_arrival(crons_.untyped());
    on_change(jobs_.resource(), [this](const auto& previous, const auto& current) {
      const batchv1::Job job = current ? *current : *previous;
      edited_.erase(NamespacedName{job.ns(), api::controller_of(job).name()});
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Task<Result<void>> remove_jobs(Ptr<batchv1::CronJob> cron, std::vector<Ptr<batchv1::Job>> jobs,
                                 Outcome* outcome);
  Task<Result<Ptr<batchv1::Job>>> start_job(Ptr<batchv1::CronJob> cron, Document<batchv1::Job> job,
                                            Outcome* outcome);

  CachedResource<batchv1::CronJob> crons_ = reconciles<batchv1::CronJob>();
  ControllerRefManager<batchv1::Job> jobs_{*this, crons_, cached_jobs(context_)};
  // When the schedule was edited. As upstream, the edit itself starts no missed run, but the next
  // change of the CronJob or its Jobs does.
  std::map<NamespacedName, WallTime> edited_;
};

Task<Result<Outcome>> CronJobController::reconcile(NamespacedName key) {
  const Ptr<batchv1::CronJob> cron = crons_.get(key);
  Outcome outcome;
  if (!cron) co_return outcome;
  const WallTime edited = edited_.contains(key) ? edited_.at(key) : WallTime();
  CronPlan plan = plan_cron_job(*cron, jobs_.children_of(*cron), edited, now());
  outcome.requeue_after = plan.requeue_after;
  outcome.pending = !plan.requeue_after && !plan.status->active().empty();
  for (const auto active : cron->status().active()) {
    if (jobs_.resource().get(key.ns, active.name())->uid() != active.uid())
      event(*cron, "Normal", "MissingJob", "Active job went missing: " + active.name());
  }
  for (WorkloadEvent& planned : plan.events)
    event(*cron, planned.type, planned.reason, std::move(planned.message));
  retry_if_failed(co_await remove_jobs(cron, std::move(plan.removed), &outcome), &outcome);
  const auto replaced = co_await remove_jobs(cron, std::move(plan.replaced), &outcome);
  if (!replaced) {
    outcome.retry = replaced.error();
    co_return outcome;
  }
  if (plan.job) {
    const auto job = co_await start_job(cron, std::move(*plan.job), &outcome);
    if (job) {
      record_started_job(plan.status.edit(), **job);
    } else if (!namespace_terminating(job.error())) {
      outcome.retry = job.error();
    }
  }
  retry_if_failed(co_await crons_.store_status(cron, std::move(plan.status), &outcome), &outcome);
  co_return outcome;
}

Task<Result<void>> CronJobController::remove_jobs(Ptr<batchv1::CronJob> cron,
                                                  std::vector<Ptr<batchv1::Job>> jobs,
                                                  Outcome* outcome) {
  for (const Ptr<batchv1::Job>& job : jobs) {
    const auto removed = co_await jobs_.resource().remove(job, outcome);
    if (!removed) {
      event(*cron, "Warning", "FailedDelete", "Deleted job: " + removed.error().message);
      co_return removed;
    }
    event(*cron, "Normal", "SuccessfulDelete", "Deleted job " + job->name());
  }
  co_return Result<void>{};
}

// Creates the Job for this run, or returns it if it already exists.
Task<Result<Ptr<batchv1::Job>>> CronJobController::start_job(Ptr<batchv1::CronJob> cron,
                                                             Document<batchv1::Job> job,
                                                             Outcome* outcome) {
  const NamespacedName key = job->key();
  auto created = co_await jobs_.resource().create(std::move(job), outcome);
  if (created) {
    event(*cron, "Normal", "SuccessfulCreate", "Created job " + (*created)->name());
    co_return created;
  }
  if (created.error().code == Code::already_exists) {
    auto existing = co_await jobs_.resource().uncached().get(key);
    if (!existing || !controlled_by(**existing, cron->uid())) co_return created;
    outcome->wrote(jobs_.resource().untyped(), *existing->object());
    co_return existing;
  }
  if (!namespace_terminating(created.error())) {
    event(*cron, "Warning", "FailedCreate", "Error creating job: " + created.error().message);
  }
  co_return created;
}

}  // namespace

std::unique_ptr<Controller> make_cron_job(Context context, const Options&) {
  return std::make_unique<CronJobController>(context);
}

}  // namespace skiff::controllers
