// Cross-field validation of small structs that appear in several kinds.
#include <set>
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/views/admissionregistration.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/api/views/node.hpp"
#include "skiff/api/views/policy.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void check_label_key_list(FieldErrors& errors, const Path& path, std::string_view field,
                          ListView<std::string> keys, metav1::LabelSelector selector) {
  if (!keys.empty() && !selector.is_set())
    errors.forbidden(child(path, field), "must not be specified when labelSelector is not set");
  for (const auto& [here, name] : elements(path, field, keys))
    check_text(errors, here, name, label_key_errors);
}

// `merged` is how often the server adds each key to the selector when it creates a pod.
void check_label_keys(FieldErrors& errors, const Path& path, metav1::LabelSelector selector,
                      ListView<std::string> match_keys, ListView<std::string> mismatch_keys,
                      std::size_t merged) {
  check_label_key_list(errors, path, "matchLabelKeys", match_keys, selector);
  check_label_key_list(errors, path, "mismatchLabelKeys", mismatch_keys, selector);
  if (match_keys.empty()) return;
  std::multiset<std::string_view> selected;
  for (const metav1::LabelSelectorRequirement requirement : selector.match_expressions())
    selected.insert(requirement.key());
  std::set<std::string_view> mismatched;
  for (const auto& name : mismatch_keys) mismatched.insert(name);
  for (const auto& [here, name] : elements(path, "matchLabelKeys", match_keys)) {
    if (selected.count(name) + (selector.match_labels().contains(name) ? 1 : 0) > merged)
      errors.invalid(here, name, "exists in both matchLabelKeys and labelSelector");
    if (mismatched.contains(name))
      errors.invalid(here, name, "exists in both matchLabelKeys and mismatchLabelKeys");
  }
}

void check_affinity_term(FieldErrors& errors, const Path& path, corev1::PodAffinityTerm term) {
  check_label_keys(errors, path, term.label_selector(), term.match_label_keys(),
                   term.mismatch_label_keys(), 1);
}

void check_spread_constraint(FieldErrors& errors, const Path& path,
                             corev1::TopologySpreadConstraint constraint) {
  check_label_keys(errors, path, constraint.label_selector(), constraint.match_label_keys(),
                   absent<ListView<std::string>>(),
                   feature_enabled("MatchLabelKeysInPodTopologySpreadSelectorMerge") ? 1 : 0);
}

template <class Selector>
void check_key_selector(FieldErrors& errors, const Path& path, Selector selector) {
  check_text(errors, child(path, "name"), selector.name(), dns1123_subdomain_errors);
}

void check_file_key(FieldErrors& errors, const Path& path, corev1::FileKeySelector selector) {
  check_relative_path(errors, child(path, "path"), selector.path());
  check_optional_text(errors, child(path, "key"), selector.key(), env_name_errors);
}

template <class Profile>
void check_profile(FieldErrors& errors, const Path& path, Profile profile,
                   const std::string& mechanism) {
  const Path here = child(path, "localhostProfile");
  if (profile.type() == decltype(profile.type())::kLocalhost) {
    if (profile.localhost_profile().empty())
      errors.required(here, "must be set when " + mechanism + " type is Localhost");
  } else if (profile.has_localhost_profile()) {
    errors.invalid(here, profile.localhost_profile(),
                   "can only be set when " + mechanism + " type is Localhost");
  }
}

void check_seccomp(FieldErrors& errors, const Path& path, corev1::SeccompProfile profile) {
  check_profile(errors, path, profile, "seccomp");
  check_relative_path(errors, child(path, "localhostProfile"), profile.localhost_profile());
}

void check_apparmor(FieldErrors& errors, const Path& path, corev1::AppArmorProfile profile) {
  constexpr std::size_t kMaxName = 4095;
  check_profile(errors, path, profile, "AppArmor");
  const auto& name = profile.localhost_profile();
  check_max_bytes(errors, child(path, "localhostProfile"), name, kMaxName);
  if (trim(name) != name)
    errors.invalid(child(path, "localhostProfile"), name, "must not be padded with whitespace");
}

void check_persistent_csi_source(FieldErrors& errors, const Path& path,
                                 corev1::CSIPersistentVolumeSource source) {
  for (const auto& [field, secret] :
       {std::pair("controllerPublishSecretRef", source.controller_publish_secret_ref()),
        std::pair("nodePublishSecretRef", source.node_publish_secret_ref()),
        std::pair("controllerExpandSecretRef", source.controller_expand_secret_ref()),
        std::pair("nodeExpandSecretRef", source.node_expand_secret_ref())}) {
    if (!secret.is_set()) continue;
    const Path here = child(path, field);
    check_required_text(errors, child(here, "name"), secret.name(), dns1123_subdomain_errors);
    check_required_text(errors, child(here, "namespace"), secret.namespace_(),
                        dns1123_label_errors);
  }
}

void check_csi_source(FieldErrors& errors, const Path& path, corev1::CSIVolumeSource source) {
  if (!source.has_node_publish_secret_ref()) return;
  check_required_text(errors, child(path, "nodePublishSecretRef.name"),
                      source.node_publish_secret_ref().name(), dns1123_subdomain_errors);
}

void check_scope(FieldErrors& errors, const Path& path,
                 corev1::ScopedResourceSelectorRequirement requirement) {
  using Scope = corev1::ResourceQuotaScope;
  const auto& op = requirement.operator_();
  if (requirement.scope_name() != Scope::kPriorityClass &&
      requirement.scope_name() != Scope::kVolumeAttributesClass)
    check_one_of(errors, child(path, "operator"), op, {"Exists"});
  else
    check_one_of(errors, child(path, "operator"), op, {"In", "NotIn", "Exists", "DoesNotExist"});
  const bool needs_values = op == "In" || op == "NotIn";
  if (needs_values && requirement.values().empty())
    errors.required(child(path, "values"), "at least one value is required for In and NotIn");
  if (!needs_values && !requirement.values().empty())
    errors.invalid(child(path, "values"), requirement.values().json(),
                   "may only be set for In and NotIn");
}

void check_topology_term(FieldErrors& errors, const Path& path, corev1::TopologySelectorTerm term) {
  const Path list = child(path, "matchLabelExpressions");
  const auto expressions = term.match_label_expressions();
  check_unique(errors, list, expressions, "key", &corev1::TopologySelectorLabelRequirement::key);
  for (const auto& [here, expression] : elements(list, expressions))
    check_unique(errors, child(here, "values"), expression.values());
}

template <class Status>
void check_conditions(FieldErrors& errors, const Path& path, Status status) {
  validate_conditions(errors, child(path, "conditions"), status.conditions());
}

void check_class_parameters(FieldErrors& errors, const Path& path,
                            networkingv1::IngressClassParametersReference reference) {
  const Path here = child(path, "namespace");
  if (reference.scope() == networkingv1::ParametersScope::kNamespace)
    check_required_text(errors, here, reference.namespace_(), dns1123_label_errors);
  else if (reference.has_namespace())
    errors.forbidden(here, "`parameters.scope` is set to 'Cluster'");
}

void check_hints(FieldErrors& errors, const Path& path, discoveryv1::EndpointHints hints) {
  constexpr std::size_t kMaxHints = 8;
  const Path zones = child(path, "forZones"), nodes = child(path, "forNodes");
  if (check_max_items(errors, zones, hints.for_zones(), kMaxHints))
    check_unique(errors, zones, hints.for_zones(), "name", &discoveryv1::ForZone::name);
  if (check_max_items(errors, nodes, hints.for_nodes(), kMaxHints))
    check_unique(errors, nodes, hints.for_nodes(), "name", &discoveryv1::ForNode::name);
}

void check_overhead(FieldErrors& errors, const Path& path, nodev1::Overhead overhead) {
  validate_overhead(errors, path, overhead.pod_fixed());
}

void check_csi_driver_spec(FieldErrors& errors, const Path& path, storagev1::CSIDriverSpec spec) {
  check_unique(errors, child(path, "tokenRequests"), spec.token_requests(), "audience",
               &storagev1::TokenRequest::audience);
  if (spec.has_service_account_token_in_secrets() && spec.token_requests().empty())
    errors.invalid(child(path, "serviceAccountTokenInSecrets"),
                   spec.service_account_token_in_secrets(),
                   "may only be set together with tokenRequests");
}

void check_attachment_source(FieldErrors& errors, const Path& path,
                             storagev1::VolumeAttachmentSource source) {
  if (source.persistent_volume_name().empty() != source.has_inline_volume_spec())
    errors.required(path, "must specify exactly one of inlineVolumeSpec and persistentVolumeName");
  const corev1::PersistentVolumeSpec volume = source.inline_volume_spec();
  if (!volume.is_set()) return;
  const Path here = child(path, "inlineVolumeSpec");
  if (!volume.has_csi()) errors.required(child(here, "csi"));
  if (volume.access_modes().empty()) errors.required(child(here, "accessModes"));
  const auto policy = volume.persistent_volume_reclaim_policy();
  for (const Member& m : volume.json().members()) {
    const bool other_source = m.value.is_object() && !is_field(m, volume.csi());
    const bool not_default =
        (is_field(m, policy) && policy != corev1::PersistentVolumeReclaimPolicy::kRetain) ||
        (is_field(m, volume.volume_mode()) &&
         volume.volume_mode() != corev1::PersistentVolumeMode::kFilesystem);
    if (other_source || not_default || is_field(m, volume.storage_class_name()))
      errors.forbidden(child(here, m.name), "may not be set for an inline volume");
  }
}

void check_volume_error(FieldErrors& errors, const Path& path, storagev1::VolumeError error) {
  constexpr std::size_t kMaxMessage = 1024;
  check_max_bytes(errors, child(path, "message"), error.message(), kMaxMessage);
}

}  // namespace

constexpr StructRules kStructRules = {
    {"io.k8s.api.core.v1.PodAffinityTerm", with_view<check_affinity_term>},
    {"io.k8s.api.core.v1.TopologySpreadConstraint", with_view<check_spread_constraint>},
    {"io.k8s.api.core.v1.ConfigMapKeySelector",
     with_view<check_key_selector<corev1::ConfigMapKeySelector>>},
    {"io.k8s.api.core.v1.SecretKeySelector",
     with_view<check_key_selector<corev1::SecretKeySelector>>},
    {"io.k8s.api.core.v1.FileKeySelector", with_view<check_file_key>},
    {"io.k8s.api.core.v1.SeccompProfile", with_view<check_seccomp>},
    {"io.k8s.api.core.v1.AppArmorProfile", with_view<check_apparmor>},
    {"io.k8s.api.core.v1.CSIVolumeSource", with_view<check_csi_source>},
    {"io.k8s.api.core.v1.CSIPersistentVolumeSource", with_view<check_persistent_csi_source>},
    {"io.k8s.api.core.v1.ScopedResourceSelectorRequirement", with_view<check_scope>},
    {"io.k8s.api.core.v1.TopologySelectorTerm", with_view<check_topology_term>},
    {"io.k8s.api.policy.v1.PodDisruptionBudgetStatus",
     with_view<check_conditions<policyv1::PodDisruptionBudgetStatus>>},
    {"io.k8s.api.admissionregistration.v1.ValidatingAdmissionPolicyStatus",
     with_view<check_conditions<admissionregistrationv1::ValidatingAdmissionPolicyStatus>>},
    {"io.k8s.api.networking.v1.IngressClassParametersReference", with_view<check_class_parameters>},
    {"io.k8s.api.discovery.v1.EndpointHints", with_view<check_hints>},
    {"io.k8s.api.node.v1.Overhead", with_view<check_overhead>},
    {"io.k8s.api.storage.v1.CSIDriverSpec", with_view<check_csi_driver_spec>},
    {"io.k8s.api.storage.v1.VolumeAttachmentSource", with_view<check_attachment_source>},
    {"io.k8s.api.storage.v1.VolumeError", with_view<check_volume_error>},
};

}  // namespace skiff::api
