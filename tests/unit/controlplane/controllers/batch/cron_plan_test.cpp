#include <catch2/catch_test_macros.hpp>

#include "../documents.hpp"
#include "batch/cron_job.hpp"

namespace cron_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

WallTime at(const char* text) { return *parse_time(text); }

std::string runs(const char* schedule, const TimeZone& zone, const char* after, int count) {
  const auto parsed = api::Schedule::parse(schedule);
  REQUIRE(parsed.has_value());
  std::string out;
  WallTime t = at(after);
  for (int i = 0; i < count; ++i) {
    const auto next = next_run(*parsed, zone, t);
    if (!next) return out + "never";
    t = *next;
    out += format_time(t) + " ";
  }
  return out;
}

}  // namespace

TEST_CASE("CronJob runs follow their time zone") {
  const auto berlin = TimeZone::find("Europe/Berlin");
  REQUIRE(berlin.has_value());
  CHECK(runs("0 3 * * *", *berlin, "2026-03-28T12:00:00Z", 2) ==
        "2026-03-29T01:00:00Z 2026-03-30T01:00:00Z ");
  // 2:30 does not happen on 29 March, and happens twice on 25 October.
  CHECK(runs("30 2 * * *", *berlin, "2026-03-28T00:00:00Z", 2) ==
        "2026-03-28T01:30:00Z 2026-03-30T00:30:00Z ");
  CHECK(runs("30 2 * * *", *berlin, "2026-10-24T12:00:00Z", 2) ==
        "2026-10-25T00:30:00Z 2026-10-25T01:30:00Z ");
  // After the zone file's last transition, its TZ rule applies.
  CHECK(runs("0 12 1 1,7 *", *berlin, "2060-01-02T00:00:00Z", 2) ==
        "2060-07-01T10:00:00Z 2061-01-01T11:00:00Z ");
  const auto sydney = TimeZone::find("Australia/Sydney");
  REQUIRE(sydney.has_value());
  CHECK(runs("0 12 1 1,7 *", *sydney, "2060-01-02T00:00:00Z", 2) ==
        "2060-07-01T02:00:00Z 2061-01-01T01:00:00Z ");
  const auto kolkata = TimeZone::find("Asia/Kolkata");
  REQUIRE(kolkata.has_value());
  CHECK(runs("@daily", *kolkata, "2026-01-01T00:00:00Z", 1) == "2026-01-01T18:30:00Z ");
  for (const char* name : {"", "Mars/Olympus", "../../../etc/passwd", "/etc/passwd", "Europe"}) {
    CHECK_FALSE(TimeZone::find(name).has_value());
  }
}

TEST_CASE("the older names of time zones are known, which Debian 13 has in tzdata-legacy") {
  for (const char* name : {"US/Eastern", "Asia/Calcutta", "Europe/Kiev", "CET"}) {
    CAPTURE(name);
    CHECK(TimeZone::find(name).has_value());
  }
}

TEST_CASE("the last run is found however long ago it was") {
  const TimeZone utc;
  const auto last = [&](const char* schedule, const char* after, const char* now) {
    const auto run = last_run(*api::Schedule::parse(schedule), utc, at(after), at(now));
    return run ? format_time(*run) : std::string("none");
  };
  CHECK(last("* * * * *", "2020-01-01T00:00:00Z", "2026-01-01T00:00:30Z") ==
        "2026-01-01T00:00:00Z");
  CHECK(last("0 0 1 7 *", "2020-01-01T00:00:00Z", "2026-01-01T00:00:00Z") ==
        "2025-07-01T00:00:00Z");
  CHECK(last("0 0 29 2 *", "2001-01-01T00:00:00Z", "2027-01-01T00:00:00Z") ==
        "2024-02-29T00:00:00Z");
  CHECK(last("0 * * * *", "2026-01-01T00:00:00Z", "2026-01-01T00:59:59Z") == "none");
  CHECK(last("@every 90s", "2026-01-01T00:00:00Z", "2026-01-01T00:05:00Z") ==
        "2026-01-01T00:04:30Z");
  CHECK(last("0 0 31 2 *", "2001-01-01T00:00:00Z", "2027-01-01T00:00:00Z") == "none");
}

TEST_CASE("a CronJob run is not repeated if its status was not written") {
  Value cron = *api::parse_yaml(R"(
metadata: {name: c, namespace: n, uid: u, creationTimestamp: "2026-01-01T00:00:00Z"}
spec: {schedule: "* * * * *", concurrencyPolicy: Allow, jobTemplate: {spec: {}}})");
  const WallTime now = at("2026-01-01T00:10:30Z");
  const auto object = make_object<batchv1::CronJob>(cron);
  const CronPlan first = plan_cron_job(*object, {}, WallTime(), now);
  REQUIRE(first.job.has_value());
  CHECK((*first.job)->name() == "c-29453770");
  Value job = first.job->json();
  job.member("metadata").set("uid", "j");
  const CronPlan again = plan_cron_job(*object, {make_object<batchv1::Job>(job)}, WallTime(), now);
  CHECK_FALSE(again.job.has_value());
  CHECK(again.status->last_schedule_time() == "2026-01-01T00:10:00Z");
  CHECK(again.status->active().size() == 1);
  CHECK(again.requeue_after == 30s);
}

TEST_CASE("a CronJob runs again after the clock was far ahead") {
  const auto job = [](const std::string& name, const std::string& time) {
    return parse_object<batchv1::Job>(fmt::format(
        "{{metadata: {{name: {0}, annotations: {{batch.kubernetes.io/cronjob-scheduled-timestamp: "
        "'{1}'}}}}, status: {{startTime: '{1}', completionTime: '{1}', conditions: "
        "[{{type: Complete, status: 'True'}}]}}}}",
        name, time));
  };
  const Ptr<batchv1::Job> future = job("future", "2040-01-01T00:00:00Z");
  for (const char* schedule : {"*/10 * * * *", "@every 10m"}) {
    for (const bool has_run : {true, false}) {
      INFO(schedule << " " << has_run);
      Value cron = *api::parse_yaml(
          fmt::format("{{metadata: {{name: c, creationTimestamp: '{}-01-01T00:00:00Z'}}, "
                      "spec: {{schedule: '{}', successfulJobsHistoryLimit: 1}}}}",
                      has_run ? 2026 : 2040, schedule));
      std::vector<Ptr<batchv1::Job>> jobs;
      const auto plan_at = [&](const char* now) {
        CronPlan plan = plan_cron_job(*make_object<batchv1::CronJob>(cron), jobs, {}, at(now));
        cron.set("status", plan.status.json());
        return plan;
      };
      if (has_run) {
        jobs.push_back(future);
        plan_at("2040-01-01T00:00:30Z");
        // Neither a small step nor a clock that was reset repeats a run.
        CHECK(plan_at("2039-12-31T23:30:00Z").events.empty());
        CHECK(plan_at("2000-01-01T00:00:10Z").events.empty());
      }
      const CronPlan corrected = plan_at("2026-06-01T00:05:00Z");
      CHECK(corrected.events.at(0).reason == std::string("ClockWentBack"));
      CHECK_FALSE(corrected.job.has_value());
      CHECK(plan_at("2026-06-01T00:15:00Z").job.has_value());
      if (!has_run) continue;
      jobs.push_back(job("present", "2026-06-01T00:15:00Z"));
      const CronPlan later = plan_at("2026-06-01T00:16:00Z");
      CHECK(later.removed.at(0)->name() == "future");
      CHECK(later.status->last_successful_time() == "2026-06-01T00:15:00Z");
    }
  }
}

TEST_CASE("missed runs are estimated from the first interval") {
  const auto plan = [](const std::string& schedule, std::chrono::minutes age) {
    const auto cron = parse_object<batchv1::CronJob>(
        "{metadata: {creationTimestamp: '2026-01-01T00:00:00Z'}, spec: {schedule: '" + schedule +
        "'}}");
    return plan_cron_job(*cron, {}, WallTime(), at("2026-01-01T00:00:00Z") + age);
  };
  CHECK(plan("* * * * *", 100min).events.empty());
  CHECK(plan("* * * * *", 101min).events.size() == 1);
  CHECK(plan("0 2,3 * * *", 3h + 30min).job.has_value());
  CHECK_FALSE(plan("0 2,3 * * *", 9h).job.has_value());
}

TEST_CASE("a CronJob's terminating Jobs count for its history, and do not become active") {
  const auto cron = parse_object<batchv1::CronJob>(
      "{spec: {suspend: true, failedJobsHistoryLimit: 1}, status: {active: [{uid: a}]}}");
  const std::string failed = "\nstatus: {conditions: [{type: Failed, status: 'True'}]}";
  const std::vector<Ptr<batchv1::Job>> jobs{
      parse_object<batchv1::Job>("metadata: {name: a, uid: a}" + failed),
      parse_object<batchv1::Job>("metadata: {name: b, deletionTimestamp: x}" + failed),
      parse_object<batchv1::Job>(
          "metadata: {deletionTimestamp: x, annotations: "
          "{batch.kubernetes.io/cronjob-scheduled-timestamp: '2026-01-01T00:00:00Z'}}")};
  const CronPlan plan = plan_cron_job(*cron, jobs, WallTime(), WallTime());
  CHECK(plan.removed.at(0)->name() == "a");
  CHECK(plan.status->active().empty());
  CHECK(plan.events.at(0).reason == std::string("UnexpectedJob"));
}

TEST_CASE("a schedule that never fires is reported") {
  const auto cron = make_object<batchv1::CronJob>(*api::parse_yaml(R"(
metadata: {name: c, namespace: n, uid: u, creationTimestamp: "2026-01-01T00:00:00Z"}
spec: {schedule: "59 23 31 2 *", concurrencyPolicy: Allow, jobTemplate: {spec: {}}})"));
  const CronPlan plan = plan_cron_job(*cron, {}, WallTime(), at("2026-01-01T00:10:30Z"));
  CHECK_FALSE(plan.job.has_value());
  REQUIRE(plan.events.size() == 1);
  CHECK(plan.events[0].reason == std::string("InvalidSchedule"));
}

}  // namespace cron_plan_test
