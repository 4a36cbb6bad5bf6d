// Plans the Jobs that a CronJob creates and deletes.
#include "batch/cron_job.hpp"
#include "batch/job.hpp"

namespace skiff::controllers {
namespace {

using std::chrono::seconds;
using std::chrono::sys_seconds;

constexpr const char* kScheduledAt = "batch.kubernetes.io/cronjob-scheduled-timestamp";
constexpr int kManyMissed = 100;
// Timers stand still while the machine sleeps: how late a run may be after that.
constexpr Duration kMaxWait = 1min;

api::CivilMinute to_civil(sys_seconds t) {
  const auto day = std::chrono::floor<std::chrono::days>(t);
  const std::chrono::year_month_day date(day);
  const auto minute = std::chrono::floor<std::chrono::minutes>(t - day).count();
  return {static_cast<int>(date.year()), static_cast<unsigned>(date.month()),
          static_cast<unsigned>(date.day()), static_cast<unsigned>(minute / 60),
          static_cast<unsigned>(minute % 60)};
}

sys_seconds from_civil(const api::CivilMinute& m) {
  const auto date =
      std::chrono::year(m.year) / std::chrono::month(m.month) / std::chrono::day(m.day);
  return std::chrono::sys_days(date) + std::chrono::hours(m.hour) + std::chrono::minutes(m.minute);
}

// RFC 3339 as a clock in the zone shows it: 2026-07-01T03:00:00+02:00.
std::string local_time(WallTime t, const TimeZone& zone) {
  const seconds offset = zone.at(std::chrono::floor<seconds>(t)).offset;
  std::string text = format_time(t + offset);
  if (offset == seconds(0)) return text;
  const auto minutes = std::chrono::abs(std::chrono::duration_cast<std::chrono::minutes>(offset));
  const auto two = [](std::int64_t n) { return (n < 10 ? "0" : "") + std::to_string(n); };
  text.back() = offset < seconds(0) ? '-' : '+';
  return text + two(minutes.count() / 60) + ":" + two(minutes.count() % 60);
}

Value reference(const api::Object& job) {
  return Value::object({{"kind", "Job"},
                        {"namespace", job.ns()},
                        {"name", job.name()},
                        {"uid", job.uid()},
                        {"apiVersion", "batch/v1"},
                        {"resourceVersion", job.resource_version()}});
}

std::optional<WallTime> scheduled_at(const api::Object& job) {
  return time_of(job.annotations()[kScheduledAt]);
}

Value new_job(const api::Object& cron, WallTime run, const TimeZone& zone) {
  const Value& job_template = cron["spec"]["jobTemplate"];
  // The name is a lock: a run cannot be started twice.
  const auto minutes = std::chrono::floor<std::chrono::minutes>(run.time_since_epoch()).count();
  Value meta = Value::object(
      {{"name", cron.name() + "-" + std::to_string(minutes)}, {"namespace", cron.ns()}});
  for (const char* field : {"labels", "annotations"}) {
    const Value& v = job_template["metadata"][field];
    if (!v.empty()) meta.set(field, v);
  }
  meta.member("annotations").set(kScheduledAt, local_time(run, zone));
  meta.member("ownerReferences").push_back(controller_reference(cron));
  return Value::object({{"apiVersion", "batch/v1"},
                        {"kind", "Job"},
                        {"metadata", std::move(meta)},
                        {"spec", job_template["spec"]}});
}

class CronPlanner {
 public:
  CronPlanner(const api::Object& cron, std::vector<ObjectPtr> jobs, WallTime now)
      : cron_(cron), spec_(cron["spec"]), jobs_(std::move(jobs)), now_(now) {
    plan_.status = cron["status"].is_object() ? cron["status"] : Value::object();
  }

  CronPlan run(const Result<TimeZone>& zone) {
    sync_jobs();
    trim_history(true, "successfulJobsHistoryLimit");
    trim_history(false, "failedJobsHistoryLimit");
    if (!cron_.deleting() && !spec_["suspend"].as_bool()) schedule(zone);
    write_active();
    return std::move(plan_);
  }

 private:
  void sync_jobs();
  void on_job_finished(const api::Object& job, bool listed);
  void trim_history(bool success, const char* limit);
  void schedule(const Result<TimeZone>& zone);
  void start(WallTime run, const TimeZone& zone);
  void write_active();
  void report(const char* type, const char* reason, std::string message) {
    plan_.notices.push_back({type, reason, std::move(message)});
  }

  const api::Object& cron_;
  const Value& spec_;
  std::vector<ObjectPtr> jobs_;
  WallTime now_;
  std::vector<ObjectPtr> active_;  // runs that have not ended
  std::optional<WallTime> last_;   // the last run that was started
  CronPlan plan_;
};

void CronPlanner::sync_jobs() {
  last_ = time_of(plan_.status["lastScheduleTime"]);
  std::set<std::string> listed;
  for (const Value& job : plan_.status["active"].items()) listed.insert(job["uid"].as_string());
  for (const ObjectPtr& job : jobs_) {
    // Manual Jobs (`kubectl create job --from`) are not scheduled runs. A run that is missing from
    // the status was created just before the controller stopped.
    const std::optional<WallTime> run = scheduled_at(*job);
    if (run) last_ = std::max(last_.value_or(*run), *run);
    const bool known = listed.erase(job->uid()) > 0;
    if (!job_end(job->root()).is_null()) {
      on_job_finished(*job, known);
    } else if (run || known) {
      active_.push_back(job);
    }
  }
  for (const Value& job : plan_.status["active"].items()) {
    if (listed.contains(job["uid"].as_string())) {
      report("Normal", "MissingJob", "Active job went missing: " + job["name"].as_string());
    }
  }
  if (last_) plan_.status.set("lastScheduleTime", format_time(*last_));
}

void CronPlanner::on_job_finished(const api::Object& job, bool listed) {
  const std::string& how = job_end(job.root())["type"].as_string();
  if (listed) {
    report("Normal", "SawCompletedJob", "Saw completed job: " + job.name() + ", condition: " + how);
  }
  const auto completed = time_of(job["status"]["completionTime"]);
  if (how != "Complete" || !completed) return;
  const auto before = time_of(plan_.status["lastSuccessfulTime"]);
  if (!before || *completed > *before) {
    plan_.status.set("lastSuccessfulTime", format_time(*completed));
  }
}

void CronPlanner::trim_history(bool success, const char* limit) {
  const Value& maximum = spec_[limit];
  if (maximum.is_null()) return;
  std::vector<ObjectPtr> ended;
  for (const ObjectPtr& job : jobs_) {
    const Value& end = job_end(job->root());
    if (end.is_null() || job->deleting()) continue;
    if ((end["type"].as_string() == "Complete") == success) ended.push_back(job);
  }
  const std::int64_t excess = std::ssize(ended) - maximum.as_int();
  if (excess <= 0) return;
  std::ranges::sort(ended, {}, [](const ObjectPtr& job) {
    return std::pair(time_of((*job)["status"]["startTime"]).value_or(WallTime::max()), job->name());
  });
  plan_.removed.insert(plan_.removed.end(), ended.begin(), ended.begin() + excess);
}

void CronPlanner::schedule(const Result<TimeZone>& zone) {
  if (!zone) {
    return report(
        "Warning", "UnknownTimeZone",
        "invalid timeZone: \"" + spec_["timeZone"].as_string() + "\": " + zone.error().message);
  }
  const auto parsed = api::Schedule::parse(spec_["schedule"].as_string());
  if (!parsed) {
    return report("Warning", "UnparseableSchedule",
                  "unparseable schedule: \"" + spec_["schedule"].as_string() +
                      "\" : " + parsed.error().message);
  }
  WallTime after = last_.value_or(created_at(cron_));
  const Value& deadline = spec_["startingDeadlineSeconds"];
  if (!deadline.is_null()) after = std::max(after, now_ - clamped_seconds(deadline.as_int()));
  const std::optional<WallTime> run = last_run(*parsed, *zone, after, now_);
  if (run) {
    int missed = 0;
    for (auto t = next_run(*parsed, *zone, after); t && *t < *run && missed <= kManyMissed;
         t = next_run(*parsed, *zone, *t)) {
      ++missed;
    }
    if (missed > kManyMissed) {
      report("Warning", "TooManyMissedTimes",
             "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check "
             "clock skew");
    }
    start(*run, *zone);
  }
  // `@every` counts from the last run, all others from the calendar.
  const bool counts = parsed->every() > Duration{};
  const auto next = next_run(*parsed, *zone, counts ? run.value_or(after) : now_);
  if (next) {
    plan_.requeue_after = std::clamp<Duration>(*next - now_, 1ms, kMaxWait);
  } else {  // 31 February
    report("Warning", "InvalidSchedule",
           "invalid schedule: " + spec_["schedule"].as_string() +
               " : time difference between two schedules is less than 1 second");
  }
}

void CronPlanner::start(WallTime run, const TimeZone& zone) {
  // Jobs are named after their minute: `@every 20s` runs once in each.
  const auto minute = [](WallTime t) { return std::chrono::floor<std::chrono::minutes>(t); };
  if (last_ && minute(*last_) == minute(run)) return;
  const std::string& policy = spec_["concurrencyPolicy"].as_string();
  if (policy == "Forbid" && !active_.empty()) {
    return report("Normal", "JobAlreadyActive",
                  "Not starting job because prior execution is running and concurrency policy is "
                  "Forbid");
  }
  if (policy == "Replace") {
    plan_.removed.insert(plan_.removed.end(), active_.begin(), active_.end());
    active_.clear();
  }
  plan_.job = new_job(cron_, run, zone);
}

void CronPlanner::write_active() {
  std::map<std::string, ObjectPtr> running;
  for (const ObjectPtr& job : active_) running.emplace(job->uid(), job);
  Value active = Value::array();
  for (const Value& job : plan_.status["active"].items()) {
    if (running.erase(job["uid"].as_string()) > 0) active.push_back(job);
  }
  for (const auto& [uid, job] : running) active.push_back(reference(*job));
  if (active.empty()) {
    plan_.status.erase("active");
  } else {
    plan_.status.set("active", std::move(active));
  }
}

}  // namespace

std::optional<WallTime> next_run(const api::Schedule& schedule, const TimeZone& zone,
                                 WallTime after) {
  if (schedule.every() > Duration{}) {
    return std::chrono::floor<seconds>(after) +
           std::chrono::duration_cast<seconds>(schedule.every());
  }
  sys_seconds t = std::chrono::floor<std::chrono::minutes>(after) + 1min;
  while (true) {
    const TimeZone::Offset now = zone.at(t);
    const auto match = schedule.next(to_civil(t + now.offset));
    if (!match) return std::nullopt;
    const sys_seconds at = from_civil(*match) - now.offset;
    if (at < now.until) return at;
    t = now.until;  // clocks are changed before that
  }
}

std::optional<WallTime> last_run(const api::Schedule& schedule, const TimeZone& zone,
                                 WallTime after, WallTime now) {
  if (schedule.every() > Duration{}) {
    const auto every = std::chrono::duration_cast<seconds>(schedule.every());
    const auto times = (now - std::chrono::floor<seconds>(after)) / every;
    if (times < 1) return std::nullopt;
    return std::chrono::floor<seconds>(after) + times * every;
  }
  // Looks back further and further, so that there are few runs between there and now.
  for (Duration back = 1h; true; back *= 24) {
    const bool all = back > 24h * 365 * 10 || now - after <= back;
    std::optional<WallTime> found;
    const WallTime from = all ? after : now - std::chrono::duration_cast<seconds>(back);
    for (auto t = next_run(schedule, zone, from); t && *t <= now;
         t = next_run(schedule, zone, *t)) {
      found = t;
    }
    if (found || all) return found;
  }
}

CronPlan plan_cron_job(const api::Object& cron, std::vector<ObjectPtr> jobs,
                       const Result<TimeZone>& zone, WallTime now) {
  return CronPlanner(cron, std::move(jobs), now).run(zone);
}

Value started(Value status, const api::Object& job) {
  status.member("active").push_back(reference(job));
  if (const auto run = scheduled_at(job)) status.set("lastScheduleTime", format_time(*run));
  return status;
}

}  // namespace skiff::controllers
