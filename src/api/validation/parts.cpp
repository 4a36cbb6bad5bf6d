// Cross-field validation of small structs that appear in several kinds.
#include <set>
#include "skiff/base/text.hpp"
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
  if (term["matchLabelKeys"].empty()) return;
  // Each key is added to the selector once, when the pod is created.
  std::multiset<std::string_view> selected;
  const metav1::LabelSelector selector(term["labelSelector"]);
  for (const metav1::LabelSelectorRequirement requirement : selector.match_expressions())
    selected.insert(requirement.key());
  std::set<std::string_view> mismatched;
  for (const Value& name : term["mismatchLabelKeys"].items()) mismatched.insert(name.as_string());
  for (std::size_t i = 0; i < term["matchLabelKeys"].size(); ++i) {
    const std::string& name = term["matchLabelKeys"][i].as_string();
    const Path here = at(child(path, "matchLabelKeys"), i);
    if (selected.count(name) + (selector.match_labels().contains(name) ? 1 : 0) > 1)
      errors.invalid(here, name, "exists in both matchLabelKeys and labelSelector");
    if (mismatched.contains(name))
      errors.invalid(here, name, "exists in both matchLabelKeys and mismatchLabelKeys");
  }
}

void check_key_selector(FieldErrors& errors, const Path& path, const Value& selector) {
  check_text(errors, child(path, "name"), selector["name"].as_string(), dns1123_subdomain_errors);
}

void check_file_key(FieldErrors& errors, const Path& path, const Value& selector) {
  check_relative_path(errors, child(path, "path"), selector["path"]);
  if (!selector["key"].as_string().empty())
    check_text(errors, child(path, "key"), selector["key"], env_name_errors);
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
  constexpr std::size_t kMaxName = 4095;
  check_profile(errors, path, profile, "AppArmor");
  const std::string& name = profile["localhostProfile"].as_string();
  check_max_bytes(errors, child(path, "localhostProfile"), name, kMaxName);
  if (trim(name) != name)
    errors.invalid(child(path, "localhostProfile"), name, "must not be padded with whitespace");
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
  check_unique(errors, here, expressions, "key");
  for (std::size_t i = 0; i < expressions.size(); ++i)
    check_unique(errors, child(at(here, i), "values"), expressions[i]["values"]);
}

void check_conditions(FieldErrors& errors, const Path& path, const Value& status) {
  validate_conditions(errors, child(path, "conditions"), status["conditions"]);
}

void check_class_parameters(FieldErrors& errors, const Path& path, const Value& reference) {
  const Path here = child(path, "namespace");
  if (reference["scope"].as_string() == "Namespace")
    check_required_text(errors, here, reference["namespace"], dns1123_label_errors);
  else if (reference.has("namespace"))
    errors.forbidden(here, "`parameters.scope` is set to 'Cluster'");
}

void check_hints(FieldErrors& errors, const Path& path, const Value& hints) {
  constexpr std::size_t kMaxHints = 8;
  for (const char* list : {"forZones", "forNodes"})
    if (check_max_items(errors, child(path, list), hints[list], kMaxHints))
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
  const corev1::PersistentVolumeSpec volume(source["inlineVolumeSpec"]);
  if (!volume.is_set()) return;
  const Path here = child(path, "inlineVolumeSpec");
  if (!volume.has_csi()) errors.required(child(here, "csi"));
  if (volume.access_modes().empty()) errors.required(child(here, "accessModes"));
  for (const Member& m : volume.json().members()) {
    const bool other_source = m.value.is_object() && m.name != "csi";
    const bool not_default =
        (m.name == "persistentVolumeReclaimPolicy" && m.value.as_string() != "Retain") ||
        (m.name == "volumeMode" && m.value.as_string() != "Filesystem");
    if (other_source || not_default || m.name == "storageClassName")
      errors.forbidden(child(here, m.name), "may not be set for an inline volume");
  }
}

void check_volume_error(FieldErrors& errors, const Path& path, const Value& error) {
  constexpr std::size_t kMaxMessage = 1024;
  check_max_bytes(errors, child(path, "message"), error["message"].as_string(), kMaxMessage);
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
    {"io.k8s.api.networking.v1.IngressClassParametersReference", check_class_parameters},
    {"io.k8s.api.discovery.v1.EndpointHints", check_hints},
    {"io.k8s.api.node.v1.Overhead", check_overhead},
    {"io.k8s.api.storage.v1.CSIDriverSpec", check_csi_driver_spec},
    {"io.k8s.api.storage.v1.VolumeAttachmentSource", check_attachment_source},
    {"io.k8s.api.storage.v1.VolumeError", check_volume_error},
};

}  // namespace

std::span<const PartRule> part_rules() { return kPartsRules; }

}  // namespace skiff::api
