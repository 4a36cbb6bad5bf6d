// The CronJob controller: creates Jobs on a schedule.
#include "batch/cron_job.hpp"

#include "controller_ref_manager.hpp"

namespace skiff::controllers {
namespace {

class CronJobController final : public LoopController {
 public:
  explicit CronJobController(Context context)
      : LoopController(context),
        crons_(informer(resources::kCronJobs)),
        jobs_(context, crons_, informer(resources::kJobs), "CronJob", [](const api::Object&) {
          return api::LabelSelector::from(Value());  // adopts nothing
        }) {}

  std::string_view name() const override { return "cronjob"; }
  void watch(WorkQueue& queue) override {
    crons_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      queue.add((current ? current : previous)->key());
    });
    jobs_.watch(queue);
  }
  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Task<Result<void>> remove_jobs(ObjectPtr cron, std::vector<ObjectPtr> jobs, Outcome* outcome);
  Task<Result<ObjectPtr>> start_job(ObjectPtr cron, Value job, Outcome* outcome);

  Informer& crons_;
  ControllerRefManager jobs_;
};

Task<Result<Outcome>> CronJobController::reconcile(NamespacedName key) {
  const ObjectPtr cron = crons_.get(key);
  Outcome outcome;
  if (!cron) co_return outcome;
  const std::string& name = (*cron)["spec"]["timeZone"].as_string();
  const Result<TimeZone> zone = name.empty() ? TimeZone() : TimeZone::find(name);
  CronPlan plan = plan_cron_job(*cron, jobs_.of(*cron), zone, now());
  outcome.requeue_after = plan.requeue_after;
  for (Notice& n : plan.notices) event(*cron, n.type, n.reason, std::move(n.message));
  const auto removed = co_await remove_jobs(cron, std::move(plan.removed), &outcome);
  if (!removed) outcome.retry = removed.error();
  if (removed && !plan.job.is_null()) {
    const auto job = co_await start_job(cron, std::move(plan.job), &outcome);
    if (job) {
      plan.status = started(std::move(plan.status), **job);
    } else if (!namespace_terminating(job.error())) {
      outcome.retry = job.error();
    }
  }
  const auto stored = co_await store_status(crons_, cron, std::move(plan.status), &outcome);
  if (!stored) outcome.retry = stored.error();
  co_return outcome;
}

Task<Result<void>> CronJobController::remove_jobs(ObjectPtr cron, std::vector<ObjectPtr> jobs,
                                                  Outcome* outcome) {
  for (const ObjectPtr& job : jobs) {
    const auto removed = co_await remove(resources::kJobs, job);
    if (removed) {
      outcome->removed(jobs_.informer(), *job);
      event(*cron, "Normal", "SuccessfulDelete", "Deleted job " + job->name());
    } else if (removed.error().code != Code::not_found) {
      event(*cron, "Warning", "FailedDelete", "Deleted job: " + removed.error().message);
      co_return removed.error();
    }
  }
  co_return Result<void>{};
}

// Creates the Job for this run, or returns it if it already exists.
Task<Result<ObjectPtr>> CronJobController::start_job(ObjectPtr cron, Value job, Outcome* outcome) {
  Ref in = resources::kJobs.in(cron->ns());
  Ref at = in.at(cron->ns(), job["metadata"]["name"].as_string());
  auto created = co_await create(in, std::move(job));
  if (created) {
    outcome->wrote(jobs_.informer(), **created);
    event(*cron, "Normal", "SuccessfulCreate", "Created job " + (*created)->name());
    co_return created;
  }
  if (created.error().code == Code::already_exists) {
    auto present = co_await context_.client->get(at);
    if (present && controlled_by((*present)->root(), cron->uid())) co_return present;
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
