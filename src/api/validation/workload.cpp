// Validates ReplicationController and the apps group. For the batch group, see job.cpp.
#include <optional>

#include "skiff/api/editors/apps.hpp"
#include "skiff/api/selector.hpp"
#include "validation/changed_fields.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

// A controller could never manage pods that its selector does not match.
template <class Spec>
void check_workload_selector(FieldErrors& errors, Spec spec, std::string_view kind) {
  const metav1::LabelSelector selector = spec.selector();
  if (selector.is_set() && selector.match_labels().empty() && selector.match_expressions().empty())
    errors.invalid("spec.selector", selector.json(),
                   "empty selector is invalid for " + std::string(kind));
  auto parsed = LabelSelector::from(selector.json());
  if (parsed && !parsed->empty() && !parsed->matches(spec.template_().labels().json()))
    report_selector_mismatch(errors, spec.template_());
}

struct IntOrPercent {
  std::int64_t value = 0;
  bool percent = false;
};

// Parses a non-negative integer or percentage, or reports an error.
std::optional<IntOrPercent> check_int_or_percent(FieldErrors& errors, const Path& path,
                                                 const Value& v) {
  if (v.is_string()) {
    ErrorMessages messages = percent_errors(v.as_string());
    add_errors(errors, path, v, messages);
    if (!messages.empty()) return std::nullopt;
    return IntOrPercent{std::strtoll(std::string(v.as_string()).c_str(), nullptr, 10), true};
  }
  if (v.as_int() < 0) {
    errors.invalid(path, v, kNotNegative);
    return std::nullopt;
  }
  return IntOrPercent{v.as_int(), false};
}

void check_at_most_100_percent(FieldErrors& errors, const Path& path, const Value& v,
                               const std::optional<IntOrPercent>& amount) {
  if (amount && amount->percent && amount->value > 100)
    errors.invalid(path, v, "must not be greater than 100%");
}

void check_rolling_update(FieldErrors& errors, const Path& path,
                          appsv1::RollingUpdateDeployment rolling) {
  const Path unavailable_path = child(path, "maxUnavailable");
  auto unavailable = check_int_or_percent(errors, unavailable_path, rolling.max_unavailable());
  auto surge = check_int_or_percent(errors, child(path, "maxSurge"), rolling.max_surge());
  if (unavailable && surge && unavailable->value == 0 && surge->value == 0)
    errors.invalid(unavailable_path, rolling.max_unavailable(),
                   "may not be 0 when `maxSurge` is 0");
  check_at_most_100_percent(errors, unavailable_path, rolling.max_unavailable(), unavailable);
}

void check_keeps_running(FieldErrors& errors, corev1::PodSpec spec, std::string_view kind) {
  if (!spec.restart_policy().empty())  // the schema requires it
    check_one_of(errors, "spec.template.spec.restartPolicy", spec.restart_policy().str(),
                 {"Always"});
  if (spec.has_active_deadline_seconds())
    errors.forbidden("spec.template.spec.activeDeadlineSeconds",
                     "activeDeadlineSeconds in " + std::string(kind) + " is not Supported");
}

// The pod template of a controller that keeps its pods running.
void check_long_running_template(FieldErrors& errors, corev1::PodTemplateSpec pod_template,
                                 std::string_view kind) {
  validate_pod_template(errors, "spec.template", pod_template);
  check_keeps_running(errors, pod_template.spec(), kind);
}

void check_deployment(const Subject& s) {
  using StrategyType = appsv1::DeploymentStrategyType;
  const appsv1::DeploymentSpec spec = appsv1::Deployment(s.doc).spec();
  check_workload_selector(s.errors, spec, "deployment");
  check_long_running_template(s.errors, spec.template_(), "ReplicaSet");
  const appsv1::DeploymentStrategy strategy = spec.strategy();
  if (strategy.type() == StrategyType::kRecreate && strategy.has_rolling_update())
    s.errors.forbidden("spec.strategy.rollingUpdate",
                       "may not be specified when strategy `type` is 'Recreate'");
  if (strategy.type() == StrategyType::kRollingUpdate && strategy.has_rolling_update())
    check_rolling_update(s.errors, "spec.strategy.rollingUpdate", strategy.rolling_update());
  if (spec.has_progress_deadline_seconds() &&
      spec.progress_deadline_seconds() <= spec.min_ready_seconds())
    s.errors.invalid("spec.progressDeadlineSeconds", spec.progress_deadline_seconds(),
                     "must be greater than minReadySeconds");
}

// The count is part of the names of revisions, so a lower one would repeat a collision.
template <class Workload>
void check_collision_count(const Subject& s) {
  const auto now = Workload(s.doc).status(), before = Workload(s.before()).status();
  if (before.has_collision_count() &&
      (!now.has_collision_count() || now.collision_count() < before.collision_count()))
    s.errors.invalid("status.collisionCount", now.collision_count(), "cannot be decremented");
}

// `counts` are the fields of `status` that count a subset of its replicas, with their values.
template <class Status>
void check_replica_counts(FieldErrors& errors, Status status,
                          std::initializer_list<std::pair<std::string_view, std::int64_t>> counts,
                          std::string_view more_available_than_ready) {
  // The message quotes the field at its path, so that an omitted count appears as null.
  const auto reject = [&](std::string_view field, std::string_view detail) {
    errors.invalid(child("status", field), status.json()[field], std::string(detail));
  };
  for (const auto& [field, count] : counts)
    if (count > status.replicas()) reject(field, "cannot be greater than status.replicas");
  if (status.available_replicas() > status.ready_replicas())
    reject("availableReplicas", more_available_than_ready);
}

void check_deployment_status(const Subject& s) {
  const appsv1::DeploymentStatus status = appsv1::Deployment(s.doc).status();
  check_replica_counts(s.errors, status,
                       {{"updatedReplicas", status.updated_replicas()},
                        {"readyReplicas", status.ready_replicas()},
                        {"availableReplicas", status.available_replicas()}},
                       "cannot be greater than readyReplicas");
}

// `Set` is ReplicaSet or ReplicationController.
template <class Set>
void check_replica_set_status(const Subject& s) {
  const auto status = Set(s.doc).status();
  check_replica_counts(s.errors, status,
                       {{"fullyLabeledReplicas", status.fully_labeled_replicas()},
                        {"readyReplicas", status.ready_replicas()},
                        {"availableReplicas", status.available_replicas()}},
                       "cannot be greater than readyReplicas");
}

void check_replica_set(const Subject& s) {
  const appsv1::ReplicaSetSpec spec = appsv1::ReplicaSet(s.doc).spec();
  check_workload_selector(s.errors, spec, "deployment");
  check_long_running_template(s.errors, spec.template_(), "ReplicaSet");
}

void check_replication_controller(const Subject& s) {
  const auto spec = corev1::ReplicationController(s.doc).spec();
  if (spec.selector().empty()) s.errors.required("spec.selector");
  const corev1::ReplicationController old(s.before());
  if (old.annotations().contains("non-convertible.kubernetes.io/spec.selector"))
    check_immutable(s.errors, "spec.selector", spec.selector().json(),
                    old.spec().selector().json());
  if (!spec.has_template()) return;
  if (!LabelSelector::from_map(spec.selector().json()).matches(spec.template_().labels().json()))
    report_selector_mismatch(s.errors, spec.template_());
  check_long_running_template(s.errors, spec.template_(), "ReplicationController");
}

void check_daemon_set(const Subject& s) {
  const appsv1::DaemonSetSpec spec = appsv1::DaemonSet(s.doc).spec();
  check_workload_selector(s.errors, spec, "daemonset");
  check_long_running_template(s.errors, spec.template_(), "DaemonSet");
  if (spec.update_strategy().type() != appsv1::DaemonSetUpdateStrategyType::kRollingUpdate) return;
  const auto rolling = spec.update_strategy().rolling_update();
  const Path path = "spec.updateStrategy.rollingUpdate";
  if (!rolling.is_set()) return s.errors.required(path);
  auto unavailable =
      check_int_or_percent(s.errors, path + ".maxUnavailable", rolling.max_unavailable());
  auto surge = check_int_or_percent(s.errors, path + ".maxSurge", rolling.max_surge());
  if (!unavailable || !surge) return;
  if (unavailable->value != 0 && surge->value != 0)
    s.errors.invalid(path + ".maxSurge", rolling.max_surge(),
                     "may not be set when maxUnavailable is non-zero");
  else if (unavailable->value == 0 && surge->value == 0)
    s.errors.required(path + ".maxUnavailable", "cannot be 0 when maxSurge is 0");
  check_at_most_100_percent(s.errors, path + ".maxUnavailable", rolling.max_unavailable(),
                            unavailable);
  check_at_most_100_percent(s.errors, path + ".maxSurge", rolling.max_surge(), surge);
}

void check_stateful_set_update(const Subject& s) {
  constexpr Releases kMutableHistoryLimit = Releases::since(33);
  if (!s.old) return;
  const appsv1::StatefulSetSpec now = appsv1::StatefulSet(s.doc).spec();
  const appsv1::StatefulSetSpec before = appsv1::StatefulSet(*s.old).spec();
  // Reset the mutable fields; the result must equal the old spec.
  Document restored(now);
  restored.edit()
      .set_replicas(if_set(before.has_replicas(), before.replicas()))
      .set_ordinals(if_set(before.ordinals()))
      .set_template(if_set(before.template_()))
      .set_update_strategy(if_set(before.update_strategy()))
      .set_min_ready_seconds(omit_empty(before.min_ready_seconds()))
      .set_persistent_volume_claim_retention_policy(
          if_set(before.persistent_volume_claim_retention_policy()));
  std::string names = "'replicas', 'ordinals', 'template', 'updateStrategy', ";
  if (kMutableHistoryLimit.in_effect()) {
    restored.edit().set_revision_history_limit(
        if_set(before.has_revision_history_limit(), before.revision_history_limit()));
    names += "'revisionHistoryLimit', ";
  }
  if (*restored != before)
    s.errors.forbidden("spec", "updates to statefulset spec for fields other than " + names +
                                   "'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' "
                                   "are forbidden" +
                                   changed_fields("spec", restored.json(), before.json()));
}

// The effective pod template: each claim template becomes a volume, which replaces one of the same
// name, and the controller sets hostname and subdomain.
Document<corev1::PodTemplateSpec> with_claim_volumes(appsv1::StatefulSetSpec spec) {
  Document pod_template(spec.template_());
  const Editor<corev1::PodSpec> pod = pod_template.edit().spec();
  pod.clear_hostname();
  pod.clear_subdomain();
  for (const corev1::PersistentVolumeClaim claim : spec.volume_claim_templates()) {
    const auto& name = claim.name();
    if (!name.empty()) pod.volumes().erase_if([&](corev1::Volume v) { return v.name() == name; });
    pod.volumes().add().set_name(name).persistent_volume_claim().set_claim_name(name);
  }
  return pod_template;
}

void check_stateful_set(const Subject& s) {
  const appsv1::StatefulSetSpec spec = appsv1::StatefulSet(s.doc).spec();
  if (spec.pod_management_policy() != "OrderedReady" && spec.pod_management_policy() != "Parallel")
    s.errors.invalid("spec.podManagementPolicy", as_encoded(spec, spec.pod_management_policy()),
                     "must be 'OrderedReady' or 'Parallel'");
  const appsv1::StatefulSetUpdateStrategy strategy = spec.update_strategy();
  if (strategy.type() == "OnDelete" && strategy.has_rolling_update())
    s.errors.invalid("spec.updateStrategy.rollingUpdate", strategy.rolling_update().json(),
                     "only allowed for updateStrategy 'RollingUpdate'");
  if (strategy.type() != "OnDelete" && strategy.type() != "RollingUpdate")
    s.errors.invalid("spec.updateStrategy", strategy.json(),
                     "must be 'RollingUpdate' or 'OnDelete'");
  if (const Value& limit = strategy.rolling_update().max_unavailable(); !limit.is_null()) {
    const Path path = "spec.updateStrategy.rollingUpdate.maxUnavailable";
    auto amount = check_int_or_percent(s.errors, path, limit);
    if (amount && amount->value == 0) s.errors.invalid(path, limit, "cannot be 0");
    check_at_most_100_percent(s.errors, path, limit, amount);
  }
  check_workload_selector(s.errors, spec, "statefulset");
  validate_template_metadata(s.errors, "spec.template", spec.template_());
  check_keeps_running(s.errors, spec.template_().spec(), "StatefulSet");
}

void check_stateful_set_templates(const Subject& s) {
  const appsv1::StatefulSetSpec spec = appsv1::StatefulSet(s.doc).spec();
  validate_pod_template(s.errors, "spec.template", *with_claim_volumes(spec));
  for (const auto& [here, claim] :
       elements("spec.volumeClaimTemplates", spec.volume_claim_templates()))
    validate_claim_spec(s.errors, child(here, "spec"), claim.spec());
}

void check_stateful_set_service(const Subject& s) {
  const auto& name = appsv1::StatefulSet(s.doc).spec().service_name();
  if (!s.old) check_optional_text(s.errors, "spec.serviceName", name, dns1123_label_errors);
}

void check_stateful_set_status(const Subject& s) {
  const appsv1::StatefulSetStatus status = appsv1::StatefulSet(s.doc).status();
  check_replica_counts(s.errors, status,
                       {{"readyReplicas", status.ready_replicas()},
                        {"currentReplicas", status.current_replicas()},
                        {"updatedReplicas", status.updated_replicas()},
                        {"availableReplicas", status.available_replicas()}},
                       "cannot be greater than status.readyReplicas");
}

void check_controller_revision(const Subject& s) {
  const Value& data = appsv1::ControllerRevision(s.doc).data();
  if (s.old)
    return check_immutable(s.errors, "data", data, appsv1::ControllerRevision(*s.old).data());
  if (data.is_null())
    s.errors.required("data", "data is mandatory");
  else if (!data.is_object())
    s.errors.required("data", "data must be a valid JSON object");
}

}  // namespace

void report_selector_mismatch(FieldErrors& errors, corev1::PodTemplateSpec pod_template) {
  const auto labels = pod_template.labels();
  errors.invalid("spec.template.metadata.labels", labels.is_set() ? labels.json() : Value::object(),
                 "`selector` does not match template `labels`");
}

const KindRules kWorkloadRules = {
    {"io.k8s.api.apps.v1.Deployment", check_deployment},
    {"io.k8s.api.apps.v1.Deployment", check_deployment_status, true},
    {"io.k8s.api.apps.v1.ReplicaSet", check_replica_set},
    {"io.k8s.api.apps.v1.ReplicaSet", check_replica_set_status<appsv1::ReplicaSet>, true},
    {"io.k8s.api.core.v1.ReplicationController", check_replication_controller},
    {"io.k8s.api.core.v1.ReplicationController",
     check_replica_set_status<corev1::ReplicationController>, true},
    {"io.k8s.api.apps.v1.DaemonSet", check_daemon_set},
    {"io.k8s.api.apps.v1.StatefulSet", check_stateful_set},
    {"io.k8s.api.apps.v1.StatefulSet", check_stateful_set_templates, false, kValidatesStatefulPods},
    {"io.k8s.api.apps.v1.StatefulSet", check_stateful_set_service, false, Releases::since(33)},
    {"io.k8s.api.apps.v1.StatefulSet", check_stateful_set_update},
    {"io.k8s.api.apps.v1.StatefulSet", check_stateful_set_status, true},
    {"io.k8s.api.apps.v1.Deployment", check_collision_count<appsv1::Deployment>, true},
    {"io.k8s.api.apps.v1.DaemonSet", check_collision_count<appsv1::DaemonSet>, true},
    {"io.k8s.api.apps.v1.StatefulSet", check_collision_count<appsv1::StatefulSet>, true},
    {"io.k8s.api.apps.v1.ControllerRevision", check_controller_revision},
};

}  // namespace skiff::api
