// Cross-field validation of small structs that appear in several kinds.
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void check_label_keys(FieldErrors& errors, const Path& path, const Value& term) {
  for (const char* list : {"matchLabelKeys", "mismatchLabelKeys"}) {
    if (!term[list].empty() && term["labelSelector"].is_null())
      errors.forbidden(child(path, list), "must not be specified when labelSelector is not set");
    for (std::size_t i = 0; i < term[list].size(); ++i)
      check_text(errors, at(child(path, list), i), term[list][i], label_key_errors);
  }
  if (term["labelSelector"].is_null())
    errors.warn(path + ".labelSelector: a null labelSelector results in matching no pod");
}

void check_key_selector(FieldErrors& errors, const Path& path, const Value& selector) {
  check_text(errors, child(path, "name"), selector["name"].as_string(), dns1123_subdomain_errors);
}

void check_file_key(FieldErrors& errors, const Path& path, const Value& selector) {
  check_relative_path(errors, child(path, "path"), selector["path"]);
}

void check_profile(FieldErrors& errors, const Path& path, const Value& profile,
                   const std::string& what) {
  const Path here = child(path, "localhostProfile");
  const Value& local = profile["localhostProfile"];
  if (profile["type"].as_string() == "Localhost") {
    if (local.as_string().empty())
      errors.required(here, "must be set when " + what + " type is Localhost");
  } else if (!local.is_null()) {
    errors.invalid(here, local, "can only be set when " + what + " type is Localhost");
  }
}

void check_seccomp(FieldErrors& errors, const Path& path, const Value& profile) {
  check_profile(errors, path, profile, "seccomp");
  check_relative_path(errors, child(path, "localhostProfile"), profile["localhostProfile"]);
}

void check_apparmor(FieldErrors& errors, const Path& path, const Value& profile) {
  check_profile(errors, path, profile, "AppArmor");
}

void check_csi_source(FieldErrors& errors, const Path& path, const Value& source) {
  for (const Member& m : source.members()) {
    if (!m.name.ends_with("SecretRef") || m.name == "nodeStageSecretRef") continue;
    const Path here = child(path, m.name);
    check_required_text(errors, child(here, "name"), m.value["name"], dns1123_subdomain_errors);
    if (source.has("volumeHandle"))  // a PersistentVolume, which is cluster-scoped
      check_required_text(errors, child(here, "namespace"), m.value["namespace"],
                          dns1123_label_errors);
  }
}

void check_scope(FieldErrors& errors, const Path& path, const Value& scope) {
  const std::string &how = scope["operator"].as_string(), &name = scope["scopeName"].as_string();
  if (name != "PriorityClass" && name != "VolumeAttributesClass")
    check_one_of(errors, child(path, "operator"), how, {"Exists"});
  else
    check_one_of(errors, child(path, "operator"), how, {"In", "NotIn", "Exists", "DoesNotExist"});
  const bool compares = how == "In" || how == "NotIn";
  if (compares && scope["values"].empty())
    errors.required(child(path, "values"), "at least one value is required for In and NotIn");
  if (!compares && !scope["values"].empty())
    errors.invalid(child(path, "values"), scope["values"], "may only be set for In and NotIn");
}

void check_topology_term(FieldErrors& errors, const Path& path, const Value& term) {
  const Path here = child(path, "matchLabelExpressions");
  const Value& expressions = term["matchLabelExpressions"];
  if (expressions.empty()) errors.required(here);
  check_unique(errors, here, expressions, "key");
  for (std::size_t i = 0; i < expressions.size(); ++i)
    check_unique(errors, child(at(here, i), "values"), expressions[i]["values"]);
}

void check_conditions(FieldErrors& errors, const Path& path, const Value& status) {
  const Path list = child(path, "conditions");
  check_unique(errors, list, status["conditions"], "type");
  std::size_t index = 0;
  for (const Value& c : status["conditions"].items()) {
    const Path here = at(list, index++);
    check_text(errors, child(here, "type"), c["type"], label_key_errors);
    check_one_of(errors, child(here, "status"), c["status"], {"False", "True", "Unknown"});
    for (const char* field : {"lastTransitionTime", "reason"})
      if (c[field].as_string().empty()) errors.required(child(here, field));
  }
}

void check_metric(FieldErrors& errors, const Path& path, const Value& metric) {
  std::string source = metric["type"].as_string();
  if (source.empty())
    return errors.required(child(path, "type"), "must specify a metric source type");
  source.front() = static_cast<char>(std::tolower(static_cast<unsigned char>(source.front())));
  for (const Member& m : metric.members())
    if (m.value.is_object() && m.name != source)
      errors.forbidden(child(path, m.name), "must populate the given metric source only");
  if (!metric.has(source))
    return errors.required(child(path, source),
                           "must populate information for the given metric source");
  const Value& target = metric[source]["target"];
  const Path here = child(child(path, source), "target");
  const char* other =
      source == "resource" || source == "containerResource" ? "averageUtilization" : "value";
  if (!target.has("averageValue") && (source == "pods" || !target.has(other)))
    errors.required(child(here, "averageValue"),
                    source == "pods" ? "" : std::string("or ") + other);
  if (target["averageUtilization"].as_int(1) < 1)
    errors.invalid(child(here, "averageUtilization"), target["averageUtilization"],
                   "must be greater than 0");
}

void check_scaling_rules(FieldErrors& errors, const Path& path, const Value& rules) {
  if (rules.has("tolerance"))
    validate_quantity_not_negative(errors, child(path, "tolerance"), rules["tolerance"]);
}

void check_class_parameters(FieldErrors& errors, const Path& path, const Value& reference) {
  const Path here = child(path, "namespace");
  if (reference["scope"].as_string() == "Namespace")
    check_required_text(errors, here, reference["namespace"], dns1123_label_errors);
  else if (reference.has("namespace"))
    errors.forbidden(here, "`parameters.scope` is set to 'Cluster'");
}

void check_hints(FieldErrors& errors, const Path& path, const Value& hints) {
  for (const char* list : {"forZones", "forNodes"})
    check_unique(errors, child(path, list), hints[list], "name");
}

void check_overhead(FieldErrors& errors, const Path& path, const Value& overhead) {
  validate_resources(errors, path, Value::object({{"limits", overhead["podFixed"]}}));
}

void check_csi_driver_spec(FieldErrors& errors, const Path& path, const Value& spec) {
  check_unique(errors, child(path, "tokenRequests"), spec["tokenRequests"], "audience");
  if (spec.has("serviceAccountTokenInSecrets") && spec["tokenRequests"].empty())
    errors.invalid(child(path, "serviceAccountTokenInSecrets"),
                   spec["serviceAccountTokenInSecrets"],
                   "may only be set together with tokenRequests");
}

void check_attachment_source(FieldErrors& errors, const Path& path, const Value& source) {
  if (source["persistentVolumeName"].as_string().empty() != source.has("inlineVolumeSpec"))
    errors.required(path, "must specify exactly one of inlineVolumeSpec and persistentVolumeName");
}

void check_flow_rule(FieldErrors& errors, const Path& path, const Value& rule) {
  if (rule["resourceRules"].empty() && rule["nonResourceRules"].empty())
    errors.required(path, "at least one of resourceRules and nonResourceRules has to be non-empty");
}

void check_limit_response(FieldErrors& errors, const Path& path, const Value& response) {
  const Path here = child(path, "queuing");
  const Value& queuing = response["queuing"];
  const bool queues = response["type"].as_string() == "Queue";
  if (queues && queuing.is_null()) errors.required(here, "must be set when type is Queue");
  if (!queues && !queuing.is_null()) errors.forbidden(here, "may only be set when type is Queue");
  if (queuing["handSize"].as_int() > queuing["queues"].as_int())
    errors.invalid(child(here, "handSize"), queuing["handSize"],
                   "should not be greater than queues (" + to_json(queuing["queues"]) + ")");
}

constexpr PartRule kPartsRules[] = {
    {"io.k8s.api.core.v1.PodAffinityTerm", check_label_keys},
    {"io.k8s.api.core.v1.TopologySpreadConstraint", check_label_keys},
    {"io.k8s.api.core.v1.ConfigMapKeySelector", check_key_selector},
    {"io.k8s.api.core.v1.SecretKeySelector", check_key_selector},
    {"io.k8s.api.core.v1.FileKeySelector", check_file_key},
    {"io.k8s.api.core.v1.SeccompProfile", check_seccomp},
    {"io.k8s.api.core.v1.AppArmorProfile", check_apparmor},
    {"io.k8s.api.core.v1.CSIVolumeSource", check_csi_source},
    {"io.k8s.api.core.v1.CSIPersistentVolumeSource", check_csi_source},
    {"io.k8s.api.core.v1.ScopedResourceSelectorRequirement", check_scope},
    {"io.k8s.api.core.v1.TopologySelectorTerm", check_topology_term},
    {"io.k8s.api.policy.v1.PodDisruptionBudgetStatus", check_conditions},
    {"io.k8s.api.admissionregistration.v1.ValidatingAdmissionPolicyStatus", check_conditions},
    {"io.k8s.api.autoscaling.v2.MetricSpec", check_metric},
    {"io.k8s.api.autoscaling.v2.HPAScalingRules", check_scaling_rules},
    {"io.k8s.api.networking.v1.IngressClassParametersReference", check_class_parameters},
    {"io.k8s.api.discovery.v1.EndpointHints", check_hints},
    {"io.k8s.api.node.v1.Overhead", check_overhead},
    {"io.k8s.api.storage.v1.CSIDriverSpec", check_csi_driver_spec},
    {"io.k8s.api.storage.v1.VolumeAttachmentSource", check_attachment_source},
    {"io.k8s.api.flowcontrol.v1.PolicyRulesWithSubjects", check_flow_rule},
    {"io.k8s.api.flowcontrol.v1.LimitResponse", check_limit_response},
};

}  // namespace

std::span<const PartRule> part_rules() { return kPartsRules; }

}  // namespace skiff::api
