#include "batch/job_tally.hpp"

#include "burst.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {
namespace {

// Annotations can be edited. The limit keeps sums of these numbers from overflowing.
std::optional<std::int64_t> parse_count_annotation(corev1::Pod pod, const char* annotation) {
  const auto number = parse_integer(pod.annotations()[annotation]);
  return number && *number >= 0 && *number <= INT32_MAX ? number : std::nullopt;
}

std::int64_t container_restarts(corev1::Pod pod) {
  std::int64_t sum = 0;
  for (const auto list :
       {pod.status().init_container_statuses(), pod.status().container_statuses()}) {
    for (const auto container : list) sum += container.restart_count();
  }
  return sum;
}

// Unlike a ReplicaSet, a Job ignores the deletion cost and the nodes, and compares exact times.
auto job_deletion_rank(const DeletionCandidate& pod) {
  return std::tuple(!pod.node.empty(), pod.phase, pod.ready,
                    -pod.ready_since.value_or(WallTime::max()).time_since_epoch(),
                    -pod.restart_count, -pod.sidecar_restart_count,
                    -pod.created.time_since_epoch());
}

}  // namespace

bool replaces_failed_only(batchv1::JobSpec spec) {
  return spec.pod_replacement_policy() == batchv1::PodReplacementPolicy::kFailed ||
         spec.has_pod_failure_policy();
}

bool JobTally::has_same_inputs(batchv1::Job job) const {
  const auto inputs = [](batchv1::JobSpec spec) {
    return std::tuple(spec.completion_mode(), spec.completions(), spec.pod_failure_policy(),
                      spec.pod_replacement_policy(),
                      std::string_view(spec.template_().spec().node_name()));
  };
  return inputs(job.spec()) == inputs(owner().spec());
}

JobPod JobTally::describe(const PodPtr& pod) const {
  const batchv1::JobSpec spec = owner().spec();
  JobPod out;
  out.pod = pod;
  const bool indexed = spec.completion_mode() == batchv1::CompletionMode::kIndexed;
  const auto index = indexed ? parse_count_annotation(*pod, kIndexLabel) : std::nullopt;
  if (index && *index < spec.completions()) out.index = index;
  out.valid = !indexed || out.index;
  const auto& phase = pod->status().phase();
  out.succeeded = phase == "Succeeded";
  out.failed =
      phase == "Failed" || (pod->deleting() && !out.succeeded && !replaces_failed_only(spec));
  if (!out.succeeded && !out.failed) return out;
  out.finished = finished_at(*pod);
  out.earlier_failures = parse_count_annotation(*pod, kFailureCount).value_or(0);
  out.earlier_ignored = parse_count_annotation(*pod, kIgnoredCount).value_or(0);
  if (out.failed) out.action = match_failure_policy(spec.pod_failure_policy(), *pod).action;
  return out;
}

void JobTally::set(const std::string& name, const PodPtr& pod) {
  if (const auto old = pods_.extract(name)) count(describe(old.mapped()), -1);
  if (!classify(name, pod)) return;
  pods_.emplace(name, pod);
  count(describe(pod), 1);
}

void JobTally::count(const JobPod& pod, std::int64_t change) {
  const corev1::Pod object = *pod.pod;
  if (pod_active(object)) count_active(pod, change);
  if (pod_terminating(object)) {
    counts_.terminating += change;
    if (pod.index) add_count(terminating_at_, *pod.index, change);
  }
  if (const auto& phase = object.status().phase(); phase == "Pending" || phase == "Running") {
    counts_.restarts += change * container_restarts(object);
  }
  if (pod.action == FailurePolicyMatch::Action::fail_job) {
    set_member(fatal_, object.name(), change > 0);
  }
  if (change < 0) {
    tracked_.erase(object.uid());
    finished_.erase(object.uid());
  } else if (has_job_finalizer(object)) {
    tracked_.emplace(object.uid(), pod);
    if (pod.succeeded || pod.failed) finished_.emplace(object.uid(), pod);
  }
}

void JobTally::count_active(const JobPod& pod, std::int64_t change) {
  const auto& name = pod.pod->name();
  counts_.active += change;
  if (api::is_ready(*pod.pod)) counts_.ready += change;
  if (counts_as_unscheduled(owner().spec().template_(), *pod.pod)) counts_.unscheduled += change;
  if (change > 0) {
    active_.emplace(name, pod.pod);
  } else {
    active_.erase(name);
  }
  if (!pod.valid) set_member(invalid_, name, change > 0);
  if (!pod.index) return;
  std::set<std::string>& names = active_at_[*pod.index];
  set_member(names, name, change > 0);
  set_member(active_indexes_, *pod.index, !names.empty());
  set_member(shared_indexes_, *pod.index, names.size() > 1);
  if (names.empty()) active_at_.erase(*pod.index);
}

std::optional<std::string> JobTally::fatal_failure() const {
  if (fatal_.empty()) return std::nullopt;
  const corev1::Pod pod = *pods_.at(*fatal_.begin());
  return match_failure_policy(owner().spec().pod_failure_policy(), pod).message;
}

IndexSet JobTally::terminating_indexes() const {
  IndexSet indexes;
  for (const auto& [index, pods] : terminating_at_) indexes.insert(index);
  return indexes;
}

std::vector<PodPtr> JobTally::pods_to_delete(std::size_t count) const {
  std::vector<const DeletionCandidate*> candidates;
  candidates.reserve(active_.size());
  for (const auto& [name, candidate] : active_) candidates.push_back(&candidate);
  return lowest_ranked(candidates, count, job_deletion_rank);
}

std::vector<PodPtr> JobTally::with_invalid_or_duplicate_index(std::size_t count) const {
  std::vector<PodPtr> pods;
  for (auto at = invalid_.begin(); at != invalid_.end() && pods.size() < count; ++at) {
    pods.push_back(pods_.at(*at));
  }
  for (auto at = shared_indexes_.begin(); at != shared_indexes_.end() && pods.size() < count;
       ++at) {
    std::vector<const DeletionCandidate*> candidates;
    for (const std::string& name : active_at_.at(*at)) candidates.push_back(&active_.at(name));
    const std::size_t others = std::min(candidates.size() - 1, count - pods.size());
    std::ranges::move(lowest_ranked(candidates, others, job_deletion_rank),
                      std::back_inserter(pods));
  }
  return pods;
}

}  // namespace skiff::controllers
