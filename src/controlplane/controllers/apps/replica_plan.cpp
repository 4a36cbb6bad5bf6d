// Computes a ReplicaSet's pod counts, scale-down order and status.
#include <cmath>

#include "apps/replica_set.hpp"
#include "burst.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kDeletionCost = "controller.kubernetes.io/pod-deletion-cost";

// The binary logarithm of the age, or -1 if it is unknown or not positive.
std::int64_t age_bucket(std::optional<WallTime> since, WallTime now) {
  if (!since) return -1;
  const Duration age = now - *since;
  if (age <= Duration{}) return -1;
  return static_cast<std::int64_t>(std::log2(static_cast<double>(age.count())));
}

std::int64_t max_restart_count(const auto& statuses) {
  std::int64_t most = 0;
  for (const auto& container : statuses) most = std::max(most, container.restart_count());
  return most;
}

int phase_rank(std::string_view phase) {
  if (phase == "Pending" || phase.empty()) return 0;
  if (phase == "Unknown") return 1;
  return 2;
}

}  // namespace

DeletionCandidate::DeletionCandidate(PodPtr object)
    : pod(std::move(object)),
      uid(pod->uid()),
      node(pod->spec().node_name()),
      ready_since(pod_ready_since(*pod)),
      created(created_at(*pod)),
      cost(parse_integer(pod->annotations()[kDeletionCost]).value_or(0)),
      restart_count(max_restart_count(pod->status().container_statuses())),
      sidecar_restart_count(max_restart_count(sidecar_statuses(*pod))),
      phase(phase_rank(pod->status().phase())),
      ready(api::is_ready(*pod)) {}

bool ReplicaTally::has_same_inputs(appsv1::ReplicaSet set) const {
  const auto inputs = [](appsv1::ReplicaSetSpec spec) {
    return std::tuple(spec.min_ready_seconds(), spec.template_().metadata().labels(),
                      std::string_view(spec.template_().spec().node_name()));
  };
  return inputs(set.spec()) == inputs(owner().spec());
}

ReplicaTally::Replica ReplicaTally::replica_of(const PodPtr& pod) const {
  const auto labels = pod->labels();
  const auto has_label = [&](const auto& label) {
    return labels.contains(label.first) && labels[label.first] == label.second;
  };
  const corev1::PodTemplateSpec pod_template = owner().spec().template_();
  return {DeletionCandidate(pod), std::ranges::all_of(pod_template.metadata().labels(), has_label),
          counts_as_unscheduled(pod_template, *pod)};
}

void ReplicaTally::count(const Replica& replica, std::int64_t change) {
  totals_.replicas += change;
  if (replica.fully_labeled) totals_.fully_labeled += change;
  if (replica.ready) totals_.ready += change;
  if (replica.unscheduled) totals_.unscheduled += change;
  if (replica.ready_since) {
    add_count(ready_since_, *replica.ready_since, change);
    totals_.available += change;
  }
  if (!replica.node.empty()) add_count(per_node_, replica.node, change);
}

void ReplicaTally::set(const std::string& name, const PodPtr& pod) {
  if (const auto old = active_.extract(name)) count(old.mapped(), -1);
  set_member(terminating_, name,
             pod && pod_terminating(*pod) && is_controller_of(owner(), *pod) &&
                 selector().matches(pod->labels().json()));
  if (classify(name, pod && pod_active(*pod) ? pod : nullptr)) {
    count(active_.emplace(name, replica_of(pod)).first->second, 1);
  }
}

ReplicaCounts ReplicaTally::counts(WallTime now) const {
  ReplicaCounts counts = totals_;
  counts.terminating = std::ssize(terminating_);
  const Duration min_ready = std::chrono::seconds(owner().spec().min_ready_seconds());
  if (min_ready <= Duration{}) {
    counts.available = counts.ready;
    return counts;
  }
  // Timestamps have whole seconds, so this visits about minReadySeconds entries at most.
  for (auto at = ready_since_.rbegin(); at != ready_since_.rend(); ++at) {
    const Duration left = at->first + min_ready - now;
    if (left <= Duration{}) break;
    counts.available -= at->second;
    counts.next_available = left;
  }
  return counts;
}

// The order depends on the time and on other pods, so it cannot be kept between calls.
std::vector<PodPtr> ReplicaTally::pods_to_delete(std::size_t count, const PodsPerNode& related,
                                                 WallTime now) const {
  std::vector<const DeletionCandidate*> candidates;
  candidates.reserve(active_.size());
  for (const auto& [name, replica] : active_) candidates.push_back(&replica);
  return lowest_ranked(candidates, count, [&](const DeletionCandidate& pod) {
    const auto on_node = related.find(pod.node);
    const std::int64_t colocated = on_node == related.end() ? 0 : on_node->second;
    return std::tuple(!pod.node.empty(), pod.phase, pod.ready, pod.cost, -colocated,
                      age_bucket(pod.ready_since, now), -pod.restart_count,
                      -pod.sidecar_restart_count, age_bucket(pod.created, now));
  });
}

Document<appsv1::ReplicaSetStatus> replica_status(appsv1::ReplicaSet set,
                                                  const ReplicaCounts& counts,
                                                  const ReplicaFailure& failure,
                                                  bool with_terminating, WallTime now) {
  Document status(set.status());
  const auto edit = status.edit();
  edit.set_replicas(counts.replicas)
      .set_fully_labeled_replicas(omit_empty(counts.fully_labeled))
      .set_ready_replicas(omit_empty(counts.ready))
      .set_available_replicas(omit_empty(counts.available));
  if (with_terminating && api::feature_enabled("DeploymentReplicaSetTerminatingReplicas"))
    edit.set_terminating_replicas(counts.terminating);
  if (set.generation() > status->observed_generation()) {
    edit.set_observed_generation(set.generation());
  }
  if (failure.reason.empty()) {
    api::remove_condition(edit, "ReplicaFailure");
  } else if (!api::find_condition(*status, "ReplicaFailure").is_set()) {
    set_condition(edit, {"ReplicaFailure", "True", failure.reason, failure.message}, now);
  }
  return status;
}

Document<corev1::Pod> pod_from_template(api::ObjectView owner,
                                        corev1::PodTemplateSpec pod_template) {
  const metav1::ObjectMeta source = pod_template.metadata();
  Document<corev1::Pod> pod;
  const auto metadata = pod.edit().metadata();
  metadata.set_generate_name(owner.name() + "-").set_namespace(owner.ns());
  if (!source.labels().empty()) metadata.set_labels(source.labels());
  if (!source.annotations().empty()) metadata.set_annotations(source.annotations());
  if (!source.finalizers().empty()) metadata.set_finalizers(source.finalizers());
  metadata.owner_references().add(controller_reference(owner));
  pod.edit().set_spec(pod_template.spec());
  return pod;
}

}  // namespace skiff::controllers
