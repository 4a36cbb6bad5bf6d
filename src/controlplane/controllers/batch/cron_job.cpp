// The CronJob controller: creates Jobs on a schedule.
#include "batch/cron_job.hpp"

#include "controller_ref_manager.hpp"

namespace skiff::controllers {
namespace {

class CronJobController final : public LoopController {
 public:
  explicit CronJobController(Context context) : LoopController(context, "cronjob") {}

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Task<Result<void>> remove_jobs(Ptr<batchv1::CronJob> cron, std::vector<Ptr<batchv1::Job>> jobs,
                                 Outcome* outcome);
  Task<Result<Ptr<batchv1::Job>>> start_job(Ptr<batchv1::CronJob> cron, Document<batchv1::Job> job,
                                            Outcome* outcome);

  CachedResource<batchv1::CronJob> crons_ = reconciles<batchv1::CronJob>();
  ControllerRefManager<batchv1::Job> jobs_{*this, crons_};
};

Task<Result<Outcome>> CronJobController::reconcile(NamespacedName key) {
  const Ptr<batchv1::CronJob> cron = crons_.get(key);
  Outcome outcome;
  if (!cron) co_return outcome;
  const std::string& name = cron->spec().time_zone();
  const Result<TimeZone> zone = name.empty() ? TimeZone() : TimeZone::find(name);
  CronPlan plan = plan_cron_job(*cron, jobs_.children_of(*cron), zone, now());
  outcome.requeue_after = plan.requeue_after;
  for (CronEvent& planned : plan.events)
    event(*cron, planned.type, planned.reason, std::move(planned.message));
  const auto removed = co_await remove_jobs(cron, std::move(plan.removed), &outcome);
  if (!removed) outcome.retry = removed.error();
  if (removed && plan.job) {
    const auto job = co_await start_job(cron, std::move(*plan.job), &outcome);
    if (job) {
      record_started_job(plan.status.edit(), **job);
    } else if (!namespace_terminating(job.error())) {
      outcome.retry = job.error();
    }
  }
  const auto stored = co_await crons_.store_status(cron, std::move(plan.status), &outcome);
  if (!stored) outcome.retry = stored.error();
  co_return outcome;
}

Task<Result<void>> CronJobController::remove_jobs(Ptr<batchv1::CronJob> cron,
                                                  std::vector<Ptr<batchv1::Job>> jobs,
                                                  Outcome* outcome) {
  const auto uncached = jobs_.resource().uncached();
  client::DeleteOptions options;
  options.propagation_policy = "Background";
  for (const Ptr<batchv1::Job>& job : jobs) {
    const auto removed = co_await uncached.remove(job, options);
    if (removed) {
      outcome->removed(jobs_.resource().untyped(), *job.object());
      event(*cron, "Normal", "SuccessfulDelete", "Deleted job " + job->name());
    } else if (removed.error().code != Code::not_found) {
      event(*cron, "Warning", "FailedDelete", "Deleted job: " + removed.error().message);
      co_return removed.error();
    }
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
    if (existing && controlled_by(**existing, cron->uid())) co_return existing;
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
