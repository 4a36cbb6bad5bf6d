// kubectl describe for Jobs, CronJobs, DaemonSets and StatefulSets.
#include "describe/description.hpp"
#include "skiff/api/age.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl {
namespace {

std::string number_or_unset(bool is_set, std::int64_t number, const char* unit = "") {
  return is_set ? fmt::format("{}{}", number, unit) : "<unset>";
}

void describe_job_status(Description& out, api::batchv1::Job job) {
  const auto status = job.status();
  const auto start = parse_time(status.start_time());
  const auto end = parse_time(status.completion_time());
  if (start) out.field(0, "Start Time", long_time(status.start_time()));
  if (end) out.field(0, "Completed At", long_time(status.completion_time()));
  if (start && end) out.field(0, "Duration", api::human_duration(*end - *start));
  if (job.spec().has_active_deadline_seconds()) {
    out.field(0, "Active Deadline Seconds",
              fmt::format("{}s", job.spec().active_deadline_seconds()));
  }
  out.field(0, "Pods Statuses",
            fmt::format("{} Active {}/ {} Succeeded / {} Failed", status.active(),
                        status.has_ready() ? fmt::format("({} Ready) ", status.ready()) : "",
                        status.succeeded(), status.failed()));
  if (job.spec().completion_mode() == api::batchv1::CompletionMode::kIndexed) {
    const auto& indexes = status.completed_indexes();
    out.field(0, "Completed Indexes", indexes.empty() ? "<none>" : indexes);
  }
}

}  // namespace

void describe_job(Description& out, api::batchv1::Job job) {
  const auto spec = job.spec();
  describe_name(out, job);
  out.field(0, "Selector", selector_text(spec.selector()));
  describe_labels_and_annotations(out, job);
  describe_controller(out, job);
  out.field(0, "Parallelism", fmt::to_string(spec.parallelism()));
  out.field(0, "Completions", number_or_unset(spec.has_completions(), spec.completions()));
  out.field(0, "Completion Mode", spec.completion_mode().str());
  out.field(0, "Suspend", spec.suspend() ? "true" : "false");
  out.field(0, "Backoff Limit", fmt::to_string(spec.backoff_limit()));
  if (spec.has_ttl_seconds_after_finished()) {
    out.field(0, "TTL Seconds After Finished", fmt::to_string(spec.ttl_seconds_after_finished()));
  }
  describe_job_status(out, job);
  describe_template(out, spec.template_());
}

void describe_cron_job(Description& out, api::batchv1::CronJob cron) {
  const auto spec = cron.spec();
  describe_name(out, cron);
  describe_labels_and_annotations(out, cron);
  out.field(0, "Schedule", spec.schedule());
  out.field(0, "Concurrency Policy", spec.concurrency_policy().str());
  out.field(0, "Suspend", spec.suspend() ? "True" : "False");
  out.field(0, "Time Zone", spec.has_time_zone() ? spec.time_zone() : "<unset>");
  out.field(0, "Successful Job History Limit",
            fmt::to_string(spec.successful_jobs_history_limit()));
  out.field(0, "Failed Job History Limit", fmt::to_string(spec.failed_jobs_history_limit()));
  out.field(
      0, "Starting Deadline Seconds",
      number_or_unset(spec.has_starting_deadline_seconds(), spec.starting_deadline_seconds(), "s"));
  const auto job = spec.job_template().spec();
  out.field(0, "Selector", job.has_selector() ? selector_text(job.selector()) : "<unset>");
  out.field(0, "Parallelism", number_or_unset(job.has_parallelism(), job.parallelism()));
  out.field(0, "Completions", number_or_unset(job.has_completions(), job.completions()));
  if (job.has_active_deadline_seconds()) {
    out.field(0, "Active Deadline Seconds", fmt::format("{}s", job.active_deadline_seconds()));
  }
  describe_template(out, job.template_());
  out.field(0, "Last Schedule Time", long_time(cron.status().last_schedule_time()));
  std::vector<std::string> active;
  for (const auto reference : cron.status().active()) active.push_back(reference.name());
  out.field(0, "Active Jobs", active.empty() ? "<none>" : join(active, ", "));
}

void describe_daemon_set(Description& out, api::appsv1::DaemonSet set, const Pods& pods) {
  describe_name(out, set);
  out.field(0, "Selector", selector_text(set.spec().selector()));
  out.field(0, "Node-Selector", joined_labels(set.spec().template_().spec().node_selector()));
  describe_labels_and_annotations(out, set);
  const auto status = set.status();
  const std::pair<const char*, std::int64_t> counts[] = {
      {"Desired Number of Nodes Scheduled", status.desired_number_scheduled()},
      {"Current Number of Nodes Scheduled", status.current_number_scheduled()},
      {"Number of Nodes Scheduled with Up-to-date Pods", status.updated_number_scheduled()},
      {"Number of Nodes Scheduled with Available Pods", status.number_available()},
      {"Number of Nodes Misscheduled", status.number_misscheduled()}};
  for (const auto& [label, count] : counts) out.line(0, fmt::format("{}: {}", label, count));
  describe_pod_phases(out, pods);
  describe_template(out, set.spec().template_());
}

void describe_stateful_set(Description& out, api::appsv1::StatefulSet set, const Pods& pods) {
  const auto spec = set.spec();
  describe_name(out, set);
  out.field(0, "CreationTimestamp", long_time(set.metadata().creation_timestamp()));
  out.field(0, "Selector", selector_text(spec.selector()));
  describe_labels_and_annotations(out, set);
  out.field(0, "Replicas",
            fmt::format("{} desired | {} total", spec.replicas(), set.status().replicas()));
  out.field(0, "Update Strategy", spec.update_strategy().type());
  if (const auto rolling = spec.update_strategy().rolling_update(); rolling.has_partition()) {
    out.field(1, "Partition", fmt::to_string(rolling.partition()));
    if (rolling.has_max_unavailable()) {
      out.field(1, "MaxUnavailable", text_of(rolling.max_unavailable()));
    }
  }
  describe_pod_phases(out, pods);
  describe_template(out, spec.template_());
  out.line(0, spec.volume_claim_templates().empty() ? "Volume Claims:\t<none>" : "Volume Claims:");
  for (const auto claim : spec.volume_claim_templates()) {
    out.field(1, "Name", claim.metadata().name());
    out.field(1, "StorageClass", claim.spec().storage_class_name());
    out.labels(1, "Labels", claim.metadata().labels());
    out.labels(1, "Annotations", claim.metadata().annotations());
    out.field(1, "Capacity", text_of(claim.spec().resources().requests()["storage"]));
    out.field(1, "Access Modes", api::go_text(claim.spec().access_modes().json()));
  }
}

}  // namespace skiff::kubectl
