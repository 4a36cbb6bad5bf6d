// Evaluates a Job's failure and success policies for its pods and indexes.
#include "batch/job.hpp"
#include "skiff/lib/base/backoff.hpp"

namespace skiff::controllers {
namespace {

constexpr Backoff kPodFailureBackoff(10s, 10min);

// Why the rule matches the pod, or nullopt if it does not.
std::optional<std::string> match_rule(batchv1::PodFailurePolicyRule rule, corev1::Pod pod) {
  const std::string name = pod.ns() + "/" + pod.name();
  const corev1::PodStatus status = pod.status();
  if (const auto codes = rule.on_exit_codes(); codes.is_set()) {
    const bool in = codes.operator_() == batchv1::PodFailurePolicyOnExitCodesOperator::kIn;
    for (const auto list : {status.container_statuses(), status.init_container_statuses()}) {
      for (const auto container : list) {
        const std::int64_t code = container.state().terminated().exit_code();
        if (code == 0 || codes.values().contains(code) != in) continue;
        if (!codes.container_name().empty() && codes.container_name() != container.name()) continue;
        return fmt::format("Container {} for pod {} failed with exit code {}", container.name(),
                           name, code);
      }
    }
    return std::nullopt;
  }
  for (const auto actual : status.conditions()) {
    for (const auto desired : rule.on_pod_conditions()) {
      if (actual.type() != desired.type() || actual.status() != desired.status()) continue;
      return "Pod " + name + " has condition " + desired.type();
    }
  }
  return std::nullopt;
}

std::optional<WallTime> containers_finished_at(corev1::Pod pod) {
  std::vector<corev1::ContainerStatus> statuses = sidecar_statuses(pod);
  for (const auto container : pod.status().container_statuses()) statuses.push_back(container);
  std::optional<WallTime> last;
  for (const auto& container : statuses) {
    const auto at = time_of(container.state().terminated().finished_at());
    if (!at) return std::nullopt;
    last = std::max(last.value_or(*at), *at);
  }
  return last;
}

}  // namespace

FailurePolicyMatch match_failure_policy(batchv1::PodFailurePolicy policy, corev1::Pod pod) {
  using enum FailurePolicyMatch::Action;
  std::size_t index = 0;
  for (const auto rule : policy.rules()) {
    const std::size_t at = index++;
    const std::optional<std::string> reason = match_rule(rule, pod);
    if (!reason) continue;
    using Action = batchv1::PodFailurePolicyAction;
    if (rule.action() == Action::kIgnore) return {ignore, ""};
    if (rule.action() == Action::kFailIndex) return {fail_index, ""};
    if (rule.action() != Action::kFailJob) return {};
    return {fail_job, fmt::format("{} matching FailJob rule at index {}", *reason, at)};
  }
  return {};
}

std::optional<std::string> match_success_policy(batchv1::SuccessPolicy policy,
                                                std::int64_t completions,
                                                const IndexSet& succeeded) {
  if (succeeded.empty()) return std::nullopt;
  std::size_t index = 0;
  for (const auto rule : policy.rules()) {
    const std::string message = fmt::format("Matched rules at index {}", index++);
    if (!rule.has_succeeded_indexes()) {
      if (rule.has_succeeded_count() && succeeded.size() >= rule.succeeded_count()) return message;
      continue;
    }
    const auto desired = IndexSet::parse(rule.succeeded_indexes(), completions);
    if (desired.empty()) continue;
    const std::int64_t have = desired.intersection_size(succeeded);
    if (have == desired.size() || (rule.has_succeeded_count() && have >= rule.succeeded_count()))
      return message;
  }
  return std::nullopt;
}

WallTime finished_at(corev1::Pod pod) {
  const auto status = pod.status();
  if (const auto at = containers_finished_at(pod)) return *at;
  const auto ready = api::find_condition(status, "Ready");
  const auto unready = time_of(ready.last_transition_time());
  if (ready.status() == "False" && unready) return *unready;
  const auto meta = pod.metadata();
  if (const auto deleted = time_of(meta.deletion_timestamp())) {
    return *deleted - clamped_seconds(meta.deletion_grace_period_seconds());
  }
  return created_at(pod);
}

Duration failure_backoff(std::int64_t failures) {
  return failures <= 0 ? Duration{} : kPodFailureBackoff.after(failures);
}

batchv1::JobCondition finished_condition(batchv1::Job job) {
  for (const char* type : {"Complete", "Failed"}) {
    const batchv1::JobCondition condition = api::find_condition(job.status(), type);
    if (condition.status() == "True") return condition;
  }
  return api::absent<batchv1::JobCondition>();
}

}  // namespace skiff::controllers
