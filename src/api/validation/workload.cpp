// Validates ReplicationController and the apps group. For the batch group, see job.cpp.
#include <algorithm>
#include <optional>

#include "skiff/api/selector.hpp"
#include "validation/job.hpp"

namespace skiff::api {
namespace {

// A template that its selector would not find could never be managed.
void check_template(FieldErrors& errors, const Value& spec, std::string_view kind) {
  const Value& selector = spec["selector"];
  const Value& labels = spec["template"]["metadata"]["labels"];
  if (selector.is_object() && selector["matchLabels"].empty() &&
      selector["matchExpressions"].empty())
    errors.invalid("spec.selector", selector, "empty selector is invalid for " + std::string(kind));
  auto parsed = LabelSelector::from(selector);
  if (parsed && !parsed->empty() && !parsed->matches(labels))
    errors.invalid("spec.template.metadata.labels", labels.is_null() ? Value::object() : labels,
                   "`selector` does not match template `labels`");
}

struct Amount {
  std::int64_t value = 0;
  bool percent = false;
};

// An int-or-percent that is not negative; complains otherwise.
std::optional<Amount> check_amount(FieldErrors& errors, const Path& path, const Value& v) {
  if (v.is_string()) {
    ErrorMessages bad = percent_errors(v.as_string());
    add_error(errors, path, v, bad);
    if (!bad.empty()) return std::nullopt;
    return Amount{std::strtoll(v.as_string().c_str(), nullptr, 10), true};
  }
  if (v.as_int() < 0) {
    errors.invalid(path, v, std::string(kNotNegative));
    return std::nullopt;
  }
  return Amount{v.as_int(), false};
}

void check_at_most_100_percent(FieldErrors& errors, const Path& path, const Value& v,
                               const std::optional<Amount>& amount) {
  if (amount && amount->percent && amount->value > 100)
    errors.invalid(path, v, "must not be greater than 100%");
}

void check_rolling(FieldErrors& errors, const Path& path, const Value& rolling) {
  const Path unavailable_path = child(path, "maxUnavailable");
  auto unavailable = check_amount(errors, unavailable_path, rolling["maxUnavailable"]);
  auto surge = check_amount(errors, child(path, "maxSurge"), rolling["maxSurge"]);
  if (unavailable && surge && unavailable->value == 0 && surge->value == 0)
    errors.invalid(unavailable_path, rolling["maxUnavailable"],
                   "may not be 0 when `maxSurge` is 0");
  check_at_most_100_percent(errors, unavailable_path, rolling["maxUnavailable"], unavailable);
}

// Pods of controllers that keep them running.
void check_long_running_template(FieldErrors& errors, const Value& pod_template,
                                 std::string_view kind) {
  validate_pod_template(errors, "spec.template", pod_template);
  const corev1::PodSpec spec = corev1::PodTemplateSpec(pod_template).spec();
  if (!spec.restart_policy().empty())  // the schema requires it
    check_one_of(errors, "spec.template.spec.restartPolicy", spec.restart_policy().json(),
                 {"Always"});
  if (spec.has_active_deadline_seconds())
    errors.forbidden("spec.template.spec.activeDeadlineSeconds",
                     "activeDeadlineSeconds in " + std::string(kind) + " is not Supported");
}

void check_deployment(const Subject& s) {
  const Value& spec = s.doc["spec"];
  check_template(s.errors, spec, "deployment");
  check_long_running_template(s.errors, spec["template"], "ReplicaSet");
  const Value& strategy = spec["strategy"];
  if (strategy["type"].as_string() == "Recreate" && strategy["rollingUpdate"].is_object())
    s.errors.forbidden("spec.strategy.rollingUpdate",
                       "may not be specified when strategy `type` is 'Recreate'");
  if (strategy["type"].as_string() == "RollingUpdate" && strategy["rollingUpdate"].is_object())
    check_rolling(s.errors, "spec.strategy.rollingUpdate", strategy["rollingUpdate"]);
  const Value& deadline = spec["progressDeadlineSeconds"];
  if (!deadline.is_null() && deadline.as_int() <= spec["minReadySeconds"].as_int())
    s.errors.invalid("spec.progressDeadlineSeconds", deadline,
                     "must be greater than minReadySeconds");
}

// The count is part of the names of revisions, so a lower one would repeat a collision.
void check_collision_count(const Subject& s) {
  const Value &now = s.doc["status"]["collisionCount"],
              &before = s.before()["status"]["collisionCount"];
  if (!before.is_null() && (now.is_null() || now.as_int() < before.as_int()))
    s.errors.invalid("status.collisionCount", now.as_int(), "cannot be decremented");
}

void check_deployment_status(const Subject& s) {
  const Value& status = s.doc["status"];
  for (const char* field : {"updatedReplicas", "readyReplicas", "availableReplicas"})
    if (status[field].as_int() > status["replicas"].as_int())
      s.errors.invalid(child("status", field), status[field],
                       "cannot be greater than status.replicas");
  if (status["availableReplicas"].as_int() > status["readyReplicas"].as_int())
    s.errors.invalid("status.availableReplicas", status["availableReplicas"],
                     "cannot be greater than readyReplicas");
}

void check_replica_set_status(const Subject& s) {
  const Value& status = s.doc["status"];
  for (const char* field : {"fullyLabeledReplicas", "readyReplicas", "availableReplicas"})
    if (status[field].as_int() > status["replicas"].as_int())
      s.errors.invalid(child("status", field), status[field],
                       "cannot be greater than status.replicas");
  if (status["availableReplicas"].as_int() > status["readyReplicas"].as_int())
    s.errors.invalid("status.availableReplicas", status["availableReplicas"],
                     "cannot be greater than readyReplicas");
}

void check_replica_set(const Subject& s) {
  const Value& spec = s.doc["spec"];
  check_template(s.errors, spec, "deployment");
  check_long_running_template(s.errors, spec["template"], "ReplicaSet");
}

void check_replication_controller(const Subject& s) {
  const Value& spec = s.doc["spec"];
  const Value& labels = spec["template"]["metadata"]["labels"];
  if (spec["selector"].empty()) s.errors.required("spec.selector");
  if (!spec["template"].is_object()) return;
  if (!LabelSelector::from_map(spec["selector"]).matches(labels))
    s.errors.invalid("spec.template.metadata.labels", labels.is_null() ? Value::object() : labels,
                     "`selector` does not match template `labels`");
  check_long_running_template(s.errors, spec["template"], "ReplicationController");
}

void check_daemon_set(const Subject& s) {
  const Value& spec = s.doc["spec"];
  check_template(s.errors, spec, "daemonset");
  check_long_running_template(s.errors, spec["template"], "DaemonSet");
  const Value& strategy = spec["updateStrategy"];
  if (strategy["type"].as_string() != "RollingUpdate") return;
  const Value& rolling = strategy["rollingUpdate"];
  const Path path = "spec.updateStrategy.rollingUpdate";
  if (!rolling.is_object()) return s.errors.required(path);
  auto unavailable = check_amount(s.errors, path + ".maxUnavailable", rolling["maxUnavailable"]);
  auto surge = check_amount(s.errors, path + ".maxSurge", rolling["maxSurge"]);
  if (!unavailable || !surge) return;
  if (unavailable->value != 0 && surge->value != 0)
    s.errors.invalid(path + ".maxSurge", rolling["maxSurge"],
                     "may not be set when maxUnavailable is non-zero");
  else if (unavailable->value == 0 && surge->value == 0)
    s.errors.required(path + ".maxUnavailable", "cannot be 0 when maxSurge is 0");
  check_at_most_100_percent(s.errors, path + ".maxUnavailable", rolling["maxUnavailable"],
                            unavailable);
  check_at_most_100_percent(s.errors, path + ".maxSurge", rolling["maxSurge"], surge);
}

void check_stateful_set_update(const Subject& s) {
  static constexpr std::string_view kMutable[] = {"replicas",
                                                  "ordinals",
                                                  "template",
                                                  "updateStrategy",
                                                  "minReadySeconds",
                                                  "persistentVolumeClaimRetentionPolicy",
                                                  "revisionHistoryLimit"};
  Value munged = s.doc["spec"];
  const Value& before = s.before()["spec"];
  for (std::string_view field : kMutable) {
    if (const Value* v = before.find(field))
      munged.set(field, *v);
    else
      munged.erase(field);
  }
  if (munged != before)
    s.errors.forbidden("spec",
                       "updates to statefulset spec for fields other than 'replicas', 'ordinals', "
                       "'template', 'updateStrategy', 'revisionHistoryLimit', "
                       "'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' are "
                       "forbidden");
}

// The pods' template as pods will have it: each claim template is a volume, in place of one of the
// same name, and the controller chooses host name and subdomain.
Value with_claim_volumes(const Value& spec) {
  Value pod_template = spec["template"];
  Value& pod = pod_template.member("spec");
  pod.erase("hostname");
  pod.erase("subdomain");
  const Value& claims = spec["volumeClaimTemplates"];
  if (claims.empty()) return pod_template;
  auto& volumes = pod.member("volumes").mutable_items();
  for (const Value& claim : claims.items()) {
    const Value& name = claim["metadata"]["name"];
    std::erase_if(volumes, [&](const Value& v) { return v["name"] == name; });
    Value source = Value::object({{"claimName", name}});
    volumes.push_back(
        Value::object({{"name", name}, {"persistentVolumeClaim", std::move(source)}}));
  }
  return pod_template;
}

void check_stateful_set(const Subject& s) {
  const Value& spec = s.doc["spec"];
  const Value& policy = spec["podManagementPolicy"];
  if (policy.as_string() != "OrderedReady" && policy.as_string() != "Parallel")
    s.errors.invalid("spec.podManagementPolicy", policy, "must be 'OrderedReady' or 'Parallel'");
  const Value& strategy = spec["updateStrategy"];
  const std::string& type = strategy["type"].as_string();
  if (type == "OnDelete" && strategy["rollingUpdate"].is_object())
    s.errors.invalid("spec.updateStrategy.rollingUpdate", strategy["rollingUpdate"],
                     "only allowed for updateStrategy 'RollingUpdate'");
  if (type != "OnDelete" && type != "RollingUpdate")
    s.errors.invalid("spec.updateStrategy", strategy, "must be 'RollingUpdate' or 'OnDelete'");
  if (const Value& limit = strategy["rollingUpdate"]["maxUnavailable"]; !limit.is_null()) {
    const Path path = "spec.updateStrategy.rollingUpdate.maxUnavailable";
    auto amount = check_amount(s.errors, path, limit);
    if (amount && amount->value == 0) s.errors.invalid(path, limit, "cannot be 0");
    check_at_most_100_percent(s.errors, path, limit, amount);
  }
  check_template(s.errors, spec, "statefulset");
  check_long_running_template(s.errors, with_claim_volumes(spec), "StatefulSet");
  std::size_t index = 0;
  for (const Value& claim : spec["volumeClaimTemplates"].items())
    validate_claim_spec(s.errors, child(at("spec.volumeClaimTemplates", index++), "spec"),
                        claim["spec"]);
  if (const Value& name = spec["serviceName"]; !name.as_string().empty() && !s.old)
    check_text(s.errors, "spec.serviceName", name, dns1123_label_errors);
  if (s.old) check_stateful_set_update(s);
}

void check_stateful_set_status(const Subject& s) {
  const Value& status = s.doc["status"];
  for (const char* field :
       {"readyReplicas", "currentReplicas", "updatedReplicas", "availableReplicas"})
    if (status[field].as_int() > status["replicas"].as_int())
      s.errors.invalid(child("status", field), status[field],
                       "cannot be greater than status.replicas");
  if (status["availableReplicas"].as_int() > status["readyReplicas"].as_int())
    s.errors.invalid("status.availableReplicas", status["availableReplicas"],
                     "cannot be greater than status.readyReplicas");
}

void check_controller_revision(const Subject& s) {
  const Value& data = s.doc["data"];
  if (s.old) return check_immutable(s.errors, "data", data, s.before()["data"]);
  if (data.is_null())
    s.errors.required("data", "data is mandatory");
  else if (!data.is_object())
    s.errors.required("data", "data must be a valid JSON object");
}

constexpr KindRule kWorkloadRules[] = {
    {"io.k8s.api.apps.v1.Deployment", check_deployment},
    {"io.k8s.api.apps.v1.Deployment", check_deployment_status, true},
    {"io.k8s.api.apps.v1.ReplicaSet", check_replica_set},
    {"io.k8s.api.apps.v1.ReplicaSet", check_replica_set_status, true},
    {"io.k8s.api.core.v1.ReplicationController", check_replication_controller},
    {"io.k8s.api.core.v1.ReplicationController", check_replica_set_status, true},
    {"io.k8s.api.apps.v1.DaemonSet", check_daemon_set},
    {"io.k8s.api.apps.v1.StatefulSet", check_stateful_set},
    {"io.k8s.api.apps.v1.StatefulSet", check_stateful_set_status, true},
    {"io.k8s.api.apps.v1.Deployment", check_collision_count, true},
    {"io.k8s.api.apps.v1.DaemonSet", check_collision_count, true},
    {"io.k8s.api.apps.v1.StatefulSet", check_collision_count, true},
    {"io.k8s.api.apps.v1.ControllerRevision", check_controller_revision},
    {"io.k8s.api.batch.v1.Job", check_job},
    {"io.k8s.api.batch.v1.Job", check_job_status, true},
    {"io.k8s.api.batch.v1.CronJob", check_cron_job},
};

}  // namespace

std::span<const KindRule> workload_rules() { return kWorkloadRules; }

}  // namespace skiff::api
