// Table cells for workload kinds.
#include "printers/printers.hpp"
#include "skiff/api/age.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/autoscaling.hpp"
#include "skiff/api/views/autoscaling_v2.hpp"
#include "skiff/api/views/batch.hpp"
#include "skiff/api/views/policy.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver::print {
namespace {

namespace appsv1 = api::appsv1;
namespace autoscalingv2 = api::autoscalingv2;

using api::batchv1::Job;

std::string container_names(corev1::PodTemplateSpec pod) {
  std::vector<std::string> out;
  for (const auto c : pod.spec().containers()) out.push_back(c.name());
  return join(out, ",");
}

std::string container_images(corev1::PodTemplateSpec pod) {
  std::vector<std::string> out;
  for (const auto c : pod.spec().containers()) out.push_back(c.image());
  return join(out, ",");
}

// `T` is a ReplicaSet or a ReplicationController.
template <class T>
Cells replicated(T set, WallTime now, std::string selector) {
  const auto pod = set.spec().template_();
  return row(set.name(), set.spec().replicas(), set.status().replicas(),
             set.status().ready_replicas(), age(set.json(), now), container_names(pod),
             container_images(pod), std::move(selector));
}

std::string job_status(Job job) {
  if (api::is_condition_true(job, "Complete")) return "Complete";
  if (api::is_condition_true(job, "Failed")) return "Failed";
  if (job.deleting()) return "Terminating";
  for (const std::string_view type : {"Suspended", "FailureTarget", "SuccessCriteriaMet"}) {
    if (api::is_condition_true(job, type)) return std::string(type);
  }
  return "Running";
}

std::string completions(Job job) {
  const std::string done = to_string(job.status().succeeded());
  if (job.spec().has_completions()) return done + "/" + to_string(job.spec().completions());
  const std::int64_t parallel = job.spec().parallelism();
  return done + (parallel > 1 ? "/1 of " + to_string(parallel) : "/1");
}

std::string job_duration(Job job, WallTime now) {
  const auto start = parse_clamped_time(job.status().start_time());
  if (!start) return "";
  const auto end = parse_clamped_time(job.status().completion_time());
  return api::human_duration((end ? *end : now) - *start);
}

std::string utilization(bool known, std::int64_t current, std::int64_t target) {
  return (known ? to_string(current) + "%" : std::string(kUnknown)) + "/" + to_string(target) + "%";
}

std::string current_and_target(autoscalingv2::MetricValueStatus current,
                               autoscalingv2::MetricTarget target) {
  if (target.has_average_utilization()) {
    return utilization(current.has_average_utilization(), current.average_utilization(),
                       target.average_utilization());
  }
  const bool average = target.has_average_value();
  return text_or((average ? current.average_value() : current.value()).as_string(), kUnknown) +
         "/" + (average ? target.average_value() : target.value()).as_string();
}

std::string metric_cell(autoscalingv2::MetricSpec metric, autoscalingv2::MetricStatus status) {
  if (const auto r = metric.resource(); r.is_set())
    return r.name() + ": " + current_and_target(status.resource().current(), r.target());
  if (const auto r = metric.container_resource(); r.is_set())
    return r.name() + ": " + current_and_target(status.container_resource().current(), r.target());
  if (metric.has_pods()) return current_and_target(status.pods().current(), metric.pods().target());
  const auto target = metric.has_object() ? metric.object().target() : metric.external().target();
  const auto current =
      metric.has_object() ? status.object().current() : status.external().current();
  const bool average = target.has_average_value() && !target.has_average_utilization();
  return current_and_target(current, target) + (average ? " (avg)" : "");
}

// `o` is of either version. As upstream, a metric and its status are paired by their position.
std::string autoscaler_targets(Value o) {
  const auto version = [](std::string_view name) {
    return api::find_resource("autoscaling", name, "horizontalpodautoscalers");
  };
  if (api::metav1::TypeMeta(o).api_version() == "autoscaling/v1")
    registry::convert(*version("v1"), *version("v2"), o);
  const autoscalingv2::HorizontalPodAutoscaler hpa(o);
  std::vector<std::string> parts;
  for (const auto metric : hpa.spec().metrics())
    parts.push_back(metric_cell(metric, hpa.status().current_metrics()[parts.size()]));
  return or_none(first_few(std::move(parts), 2, ", "));
}

std::string int_or_string(const Value& v) {
  if (v.is_null()) return "N/A";
  return v.is_string() ? v.as_string() : to_string(v.as_int());
}

Cells deployment(const Value& o, WallTime now) {
  const auto spec = appsv1::Deployment(o).spec();
  const auto status = appsv1::Deployment(o).status();
  return row(name(o), to_string(status.ready_replicas()) + "/" + to_string(spec.replicas()),
             status.updated_replicas(), status.available_replicas(), age(o, now),
             container_names(spec.template_()), container_images(spec.template_()),
             label_selector(spec.selector()));
}

Cells scale(const Value& o, WallTime now) {
  const api::autoscalingv1::Scale scale(o);
  return row(name(o), scale.spec().replicas(), scale.status().replicas(), age(o, now));
}

Cells replica_set(const Value& o, WallTime now) {
  const appsv1::ReplicaSet set(o);
  return replicated(set, now, label_selector(set.spec().selector()));
}

Cells replication_controller(const Value& o, WallTime now) {
  const corev1::ReplicationController controller(o);
  return replicated(controller, now, labels(controller.spec().selector()));
}

Cells daemon_set(const Value& o, WallTime now) {
  const appsv1::DaemonSet set(o);
  const auto status = set.status();
  const auto pod = set.spec().template_();
  return row(name(o), status.desired_number_scheduled(), status.current_number_scheduled(),
             status.number_ready(), status.updated_number_scheduled(), status.number_available(),
             labels(pod.spec().node_selector()), age(o, now), container_names(pod),
             container_images(pod), label_selector(set.spec().selector()));
}

Cells stateful_set(const Value& o, WallTime now) {
  const appsv1::StatefulSet set(o);
  const auto pod = set.spec().template_();
  return row(name(o),
             to_string(set.status().ready_replicas()) + "/" + to_string(set.spec().replicas()),
             age(o, now), container_names(pod), container_images(pod));
}

Cells job(const Value& o, WallTime now) {
  const Job job(o);
  const auto pod = job.spec().template_();
  return row(name(o), job_status(job), completions(job), job_duration(job, now), age(o, now),
             container_names(pod), container_images(pod), label_selector(job.spec().selector()));
}

Cells cron_job(const Value& o, WallTime now) {
  const auto spec = api::batchv1::CronJob(o).spec();
  const auto status = api::batchv1::CronJob(o).status();
  const auto job = spec.job_template().spec();
  const std::string_view suspend = !spec.has_suspend() ? kUnset : spec.suspend() ? "True" : "False";
  return row(name(o), spec.schedule(), or_none(spec.time_zone()), suspend, status.active().size(),
             status.has_last_schedule_time() ? api::age_of(status.last_schedule_time(), now)
                                             : std::string(kNone),
             age(o, now), container_names(job.template_()), container_images(job.template_()),
             label_selector(job.selector()));
}

Cells pod_template(const Value& o, WallTime) {
  const auto pod = corev1::PodTemplate(o).template_();
  return row(name(o), container_names(pod), container_images(pod), labels(pod.metadata().labels()));
}

Cells controller_revision(const Value& o, WallTime now) {
  const appsv1::ControllerRevision revision(o);
  std::string controller(kNone);
  if (const auto owner = api::controller_of(revision); owner.is_set()) {
    const auto slash = owner.api_version().find('/');
    const std::string group =
        slash == std::string::npos ? "" : "." + owner.api_version().substr(0, slash);
    controller = lower(owner.kind()) + group + "/" + owner.name();
  }
  return row(name(o), std::move(controller), revision.revision(), age(o, now));
}

Cells autoscaler(const Value& o, WallTime now) {
  const autoscalingv2::HorizontalPodAutoscaler hpa(o);
  const auto spec = hpa.spec();
  return row(name(o), spec.scale_target_ref().kind() + "/" + spec.scale_target_ref().name(),
             autoscaler_targets(o),
             spec.has_min_replicas() ? to_string(spec.min_replicas()) : std::string(kUnset),
             spec.max_replicas(), hpa.status().current_replicas(), age(o, now));
}

Cells disruption_budget(const Value& o, WallTime now) {
  const api::policyv1::PodDisruptionBudget budget(o);
  return row(name(o), int_or_string(budget.spec().min_available()),
             int_or_string(budget.spec().max_unavailable()), budget.status().disruptions_allowed(),
             age(o, now));
}

}  // namespace

constexpr KindPrinters kWorkloadKinds = {
    {"PodTemplate", pod_template},
    {"PodDisruptionBudget", disruption_budget},
    {"ReplicationController", replication_controller},
    {"ReplicaSet", replica_set},
    {"DaemonSet", daemon_set},
    {"Job", job},
    {"CronJob", cron_job},
    {"StatefulSet", stateful_set},
    {"Deployment", deployment},
    {"HorizontalPodAutoscaler", autoscaler},
    {"ControllerRevision", controller_revision},
    {"Scale", scale},
};

}  // namespace skiff::apiserver::print
