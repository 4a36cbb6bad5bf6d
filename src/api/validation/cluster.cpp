// Validates Node, Namespace, Lease, PriorityClass, RBAC kinds, PodDisruptionBudget and
// RuntimeClass.
#include <set>

#include "formats/openapi.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/coordination.hpp"
#include "skiff/api/views/node.hpp"
#include "skiff/api/views/policy.hpp"
#include "skiff/api/views/rbac.hpp"
#include "skiff/api/views/scheduling.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::int64_t kMaxUserPriority = 1'000'000'000;
constexpr std::string_view kRbacGroup = "rbac.authorization.k8s.io";

void validate_taints(FieldErrors& errors, const Path& path, ListView<corev1::Taint> taints) {
  std::set<std::string> seen;
  for (const auto& [here, taint] : elements(path, taints)) {
    check_text(errors, child(here, "key"), taint.key(), label_key_errors);
    check_text(errors, child(here, "value"), taint.value(), label_value_errors);
    if (!seen.insert(taint.key() + "/" + taint.effect().str()).second)
      errors.duplicate(child(here, "key"), taint.key());
  }
}

// "GuaranteedQoSPodCPUResize", in alphabetical order (KEP-5328).
void validate_declared_features(FieldErrors& errors, ListView<std::string> features) {
  for (std::size_t i = 0; i < features.size(); ++i) {
    const Path path = at("status.declaredFeatures", i);
    if (!matches_regex("^[A-Z][a-zA-Z0-9]*(/[a-zA-Z][a-zA-Z0-9]*)*$", features[i]))
      errors.invalid(path, features[i], "must be a name in upper camel case");
    if (i > 0 && features[i] <= features[i - 1])
      errors.invalid(path, features[i], "must follow the previous name in alphabetical order");
  }
}

// A Node is created together with its status.
void validate_node_status(FieldErrors& errors, corev1::NodeStatus status) {
  validate_declared_features(errors, status.declared_features());
  for (const auto [name, amount] : status.capacity())
    validate_resource_amount(errors, key("status.capacity", name), name, amount);
  for (const auto [name, amount] : status.allocatable())
    validate_resource_amount(errors, key("status.allocatable", name), name, amount);
}

struct AvoidedPods {
  struct Entry {
    bool names_controller = false;
    void json_fields(JsonFields& f) {
      f.object("podSignature").object("podController")("controller", names_controller);
    }
  };
  std::vector<Entry> entries;
  void json_fields(JsonFields& f) { f("preferAvoidPods", entries); }
};

// Two annotations of old releases hold JSON. Nothing but this check reads them.
void check_node_annotations(FieldErrors& errors, MapView<std::string> annotations) {
  const auto each = [&](std::string_view name, const auto& check) {
    if (annotations[name].empty()) return;
    const Path path = key("metadata.annotations", name);
    const Result<Value> content = parse_json(annotations[name]);
    if (!content) return errors.invalid(path, annotations[name], content.error().message);
    check(path, *content);
  };
  each("scheduler.alpha.kubernetes.io/taints", [&](const Path& path, const Value& taints) {
    validate_taints(errors, path, ListView<corev1::Taint>(taints));
  });
  each("scheduler.alpha.kubernetes.io/preferAvoidPods", [&](const Path& path, const Value& avoid) {
    const Result<AvoidedPods> pods = decode_record<AvoidedPods>(avoid);
    if (!pods) return errors.invalid(path, avoid, pods.error().message);
    if (!std::ranges::all_of(pods->entries, &AvoidedPods::Entry::names_controller))
      errors.invalid(path, avoid, "must name a controller in each podSignature.podController");
  });
}

void check_node(const Subject& s) {
  const corev1::Node node(s.doc);
  check_node_annotations(s.errors, node.annotations());
  const corev1::NodeSpec spec = node.spec();
  validate_taints(s.errors, "spec.taints", spec.taints());
  const auto cidrs = spec.pod_cidrs();
  for (const auto& [here, cidr] : elements("spec.podCIDRs", cidrs))
    check_text(s.errors, here, cidr, legacy_network_errors);
  const auto is_ipv6 = [&](std::size_t i) { return cidrs[i].find(':') != std::string::npos; };
  if (cidrs.size() > 2 || (cidrs.size() == 2 && is_ipv6(0) == is_ipv6(1)))
    s.errors.invalid("spec.podCIDRs", cidrs.json(),
                     "may specify no more than one CIDR for each IP family");
  if (!s.old) {
    // The constraints of the schema apply only to updates of a status.
    const auto swap = node.status().node_info().swap();
    if (swap.has_capacity() && swap.capacity() <= 0)
      s.errors.invalid("status.nodeInfo.swap.capacity", swap.capacity(),
                       "must be greater than zero");
    return validate_node_status(s.errors, node.status());
  }
  const corev1::NodeSpec before = corev1::Node(*s.old).spec();
  if (!before.pod_cidrs().empty() && cidrs != before.pod_cidrs())
    s.errors.forbidden("spec.podCIDRs",
                       "node updates may not change podCIDR except from \"\" to valid");
  if (!before.provider_id().empty() && spec.provider_id() != before.provider_id())
    s.errors.forbidden("spec.providerID",
                       "node updates may not change providerID except from \"\" to valid");
}

void check_node_status(const Subject& s) {
  const corev1::NodeStatus status = corev1::Node(s.doc).status();
  std::set<std::string> seen;
  for (const auto& [here, address] : elements("status.addresses", status.addresses()))
    if (!seen.insert(address.type() + "/" + address.address()).second)
      s.errors.duplicate(here, address.json());
  validate_node_status(s.errors, status);
}

void check_namespace(const Subject& s) {
  for (const auto& [here, name] :
       elements("spec.finalizers", corev1::Namespace(s.doc).spec().finalizers())) {
    check_text(s.errors, here, name, label_key_errors);
    if (name.find('/') == std::string::npos && name != "kubernetes")
      s.errors.invalid(here, name,
                       "name is neither a standard finalizer name nor is it fully qualified");
  }
}

void check_namespace_status(const Subject& s) {
  const corev1::Namespace ns(s.doc);
  const auto& phase = ns.status().phase();
  if (!ns.deleting() && phase != "Active")
    s.errors.invalid("status.Phase", phase, "may only be 'Active' if `deletionTimestamp` is empty");
  if (ns.deleting() && phase != "Terminating")
    s.errors.invalid("status.Phase", phase,
                     "may only be 'Terminating' if `deletionTimestamp` is not empty");
}

void check_lease(const Subject& s) {
  const coordinationv1::LeaseSpec spec = coordinationv1::Lease(s.doc).spec();
  if (spec.has_lease_duration_seconds() && spec.lease_duration_seconds() <= 0)
    s.errors.invalid("spec.leaseDurationSeconds", spec.lease_duration_seconds(),
                     "must be greater than 0");
  if (spec.lease_transitions() < 0)
    s.errors.invalid("spec.leaseTransitions", spec.lease_transitions(), kNotNegative);
}

void check_priority_class(const Subject& s) {
  const schedulingv1::PriorityClass priority(s.doc);
  const auto& name = priority.name();
  if (name.starts_with("system-")) {
    if (name != "system-node-critical" && name != "system-cluster-critical")
      s.errors.forbidden("metadata.name",
                         "priority class names with 'system-' prefix are reserved for system use "
                         "only. error: " +
                             name + " is not a known system priority class");
  } else if (priority.value() > kMaxUserPriority) {
    s.errors.forbidden("value", "maximum allowed value of a user defined priority is 1000000000");
  }
  if (s.old && priority.value() != schedulingv1::PriorityClass(*s.old).value())
    s.errors.forbidden("value", "may not be changed in an update.");
}

// --- RBAC ---

void check_policy_rule(FieldErrors& errors, const Path& path, rbacv1::PolicyRule rule,
                       bool namespaced) {
  if (rule.verbs().empty())
    errors.required(child(path, "verbs"), "verbs must contain at least one value");
  if (!rule.non_resource_urls().empty()) {
    if (namespaced)
      errors.invalid(child(path, "nonResourceURLs"), rule.non_resource_urls().json(),
                     "namespaced rules cannot apply to non-resource URLs");
    else if (!rule.api_groups().empty() || !rule.resources().empty() ||
             !rule.resource_names().empty())
      errors.invalid(child(path, "nonResourceURLs"), rule.non_resource_urls().json(),
                     "rules cannot apply to both regular resources and non-resource URLs");
    return;
  }
  if (rule.api_groups().empty())
    errors.required(child(path, "apiGroups"), "resource rules must supply at least one api group");
  if (rule.resources().empty())
    errors.required(child(path, "resources"), "resource rules must supply at least one resource");
}

template <class Role>
void check_role(const Subject& s) {
  for (const auto& [here, rule] : elements("rules", Role(s.doc).rules()))
    check_policy_rule(s.errors, here, rule, s.resource.namespaced);
}

void check_subject(FieldErrors& errors, const Path& path, rbacv1::Subject subject,
                   bool namespaced) {
  if (subject.name().empty()) errors.required(child(path, "name"));
  if (subject.kind() == "ServiceAccount") {
    check_optional_text(errors, child(path, "name"), subject.name(), dns1123_subdomain_errors);
    if (!subject.api_group().empty())
      errors.not_supported(child(path, "apiGroup"), subject.api_group(), {""});
    if (!namespaced && subject.namespace_().empty()) errors.required(child(path, "namespace"));
  } else if (subject.kind() == "User" || subject.kind() == "Group") {
    if (subject.api_group() != kRbacGroup)
      errors.not_supported(child(path, "apiGroup"), subject.api_group(), {std::string(kRbacGroup)});
  } else {
    errors.not_supported(child(path, "kind"), subject.kind(), {"ServiceAccount", "User", "Group"});
  }
}

template <class Binding>
void check_role_binding(const Subject& s) {
  const Binding binding(s.doc);
  const rbacv1::RoleRef ref = binding.role_ref();
  if (ref.api_group() != kRbacGroup)
    s.errors.not_supported("roleRef.apiGroup", ref.api_group(), {std::string(kRbacGroup)});
  if (ref.kind() != "ClusterRole" && (ref.kind() != "Role" || !s.resource.namespaced)) {
    std::vector<std::string> allowed = {"ClusterRole"};
    if (s.resource.namespaced) allowed.insert(allowed.begin(), "Role");
    s.errors.not_supported("roleRef.kind", ref.kind(), std::move(allowed));
  }
  check_required_text(s.errors, "roleRef.name", ref.name(), path_segment_errors);
  for (const auto& [here, subject] : elements("subjects", binding.subjects()))
    check_subject(s.errors, here, subject, s.resource.namespaced);
  if (s.old && ref != Binding(*s.old).role_ref())
    s.errors.invalid("roleRef", ref.json(), "cannot change roleRef");
}

// --- policy ---

void check_budget_value(FieldErrors& errors, const Path& path, const Value& v) {
  if (v.is_null()) return;
  if (v.is_string()) {
    ErrorMessages messages = percent_errors(v.as_string());
    add_errors(errors, path, v, messages);
    if (messages.empty() && std::strtoll(std::string(v.as_string()).c_str(), nullptr, 10) > 100)
      errors.invalid(path, v, "must not be greater than 100%");
  } else if (v.as_int() < 0) {
    errors.invalid(path, v, kNotNegative);
  }
}

void check_disruption_budget(const Subject& s) {
  const auto spec = policyv1::PodDisruptionBudget(s.doc).spec();
  if (spec.has_min_available() && spec.has_max_unavailable())
    s.errors.invalid("spec", spec.json(), "minAvailable and maxUnavailable cannot be both set");
  check_budget_value(s.errors, "spec.minAvailable", spec.min_available());
  check_budget_value(s.errors, "spec.maxUnavailable", spec.max_unavailable());
}

void check_runtime_class(const Subject& s) {
  const nodev1::Scheduling scheduling = nodev1::RuntimeClass(s.doc).scheduling();
  validate_labels(s.errors, "scheduling.nodeSelector", scheduling.node_selector());
  validate_tolerations(s.errors, "scheduling.tolerations", scheduling.tolerations());
  std::set<std::string> seen;
  for (std::size_t i = 0; i < scheduling.tolerations().size(); ++i) {
    Document toleration(scheduling.tolerations()[i]);
    toleration.edit().clear_toleration_seconds();
    if (!seen.insert(to_json(toleration.json())).second)
      s.errors.duplicate(at("scheduling.tolerations", i), toleration.json());
  }
}

}  // namespace

const KindRules kClusterRules = {
    {"io.k8s.api.core.v1.Node", check_node},
    {"io.k8s.api.core.v1.Node", check_node_status, true},
    {"io.k8s.api.core.v1.Namespace", check_namespace},
    {"io.k8s.api.core.v1.Namespace", check_namespace_status, true},
    {"io.k8s.api.coordination.v1.Lease", check_lease},
    {"io.k8s.api.scheduling.v1.PriorityClass", check_priority_class},
    {"io.k8s.api.rbac.v1.Role", check_role<rbacv1::Role>},
    {"io.k8s.api.rbac.v1.ClusterRole", check_role<rbacv1::ClusterRole>},
    {"io.k8s.api.rbac.v1.RoleBinding", check_role_binding<rbacv1::RoleBinding>},
    {"io.k8s.api.rbac.v1.ClusterRoleBinding", check_role_binding<rbacv1::ClusterRoleBinding>},
    {"io.k8s.api.policy.v1.PodDisruptionBudget", check_disruption_budget},
    {"io.k8s.api.node.v1.RuntimeClass", check_runtime_class},
};

}  // namespace skiff::api
