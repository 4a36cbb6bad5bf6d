// The pure part of the CronJob controller: which run is due and which old Jobs to delete. Semantics
// as upstream's (KEP-19, KEP-3140 time zones).
#pragma once

#include <optional>
#include <vector>

#include "batch/job.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/time_zone.hpp"

namespace skiff::controllers {

using api::TimeZone;

// Returns the first scheduled time after `after` in `zone`. A time skipped by daylight saving does
// not run, and a repeated time runs twice.
std::optional<WallTime> next_run(const api::Schedule& schedule, const TimeZone& zone,
                                 WallTime after);
// Returns the last scheduled time in (after, now]. The cost does not grow with that interval.
std::optional<WallTime> last_run(const api::Schedule& schedule, const TimeZone& zone,
                                 WallTime after, WallTime now);

struct CronPlan {
  std::vector<Ptr<batchv1::Job>> removed;     // beyond the history limits
  std::vector<Ptr<batchv1::Job>> replaced;    // to delete before `job` is created
  std::optional<Document<batchv1::Job>> job;  // to create
  std::vector<WorkloadEvent> events;
  Document<batchv1::CronJobStatus> status;  // without the new Job; see record_started_job()
  std::optional<Duration> requeue_after;
};

// `jobs`: controlled by `cron`. A run that was due before `edited` is not started.
CronPlan plan_cron_job(batchv1::CronJob cron, std::vector<Ptr<batchv1::Job>> jobs, WallTime edited,
                       WallTime now);

// Adds a Job that was created for a run to the status.
void record_started_job(Editor<batchv1::CronJobStatus> status, batchv1::Job job);

}  // namespace skiff::controllers
