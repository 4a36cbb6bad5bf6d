// The table of per-kind strategies, and the hooks of the kinds that need only a few.
#include <algorithm>

#include "core/errors.hpp"
#include "skiff/api/editors/apiextensions.hpp"
#include "skiff/api/editors/apiregistration.hpp"
#include "skiff/api/editors/certificates.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/version.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/wellknown/network_policy_support.hpp"
#include "skiff/api/wellknown/upstream_nodes.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/text.hpp"
#include "storage/conversion.hpp"
#include "storage/keys.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry {
namespace {

namespace corev1 = api::corev1;
using api::apiextensionsv1::CustomResourceDefinition;
using api::certificatesv1::CertificateSigningRequest;

void set_name_label(Value& ns) {
  edit_metadata(ns).labels().set("kubernetes.io/metadata.name", api::object_meta(ns).name());
}

// Keeps podCIDR and podCIDRs[0] consistent. podCIDR takes precedence.
void normalize_pod_cidrs(api::Editor<corev1::Node> node) {
  const std::string primary = node.view().spec().pod_cidr();
  const std::string first = node.view().spec().pod_cidrs()[0];
  if (!primary.empty() && primary != first) node.spec().set_pod_cidrs(std::vector{primary});
  if (primary.empty() && !first.empty()) node.spec().set_pod_cidr(first);
}

// Keeps dataSource and dataSourceRef consistent, because provisioners read either. dataSource
// supports only PVCs and snapshots (KEP-1495).
void normalize_data_source(api::Editor<corev1::PersistentVolumeClaimSpec> spec) {
  const corev1::PersistentVolumeClaimSpec given = spec.view();
  if (!given.data_source_ref().namespace_().empty() &&
      !api::feature_enabled("CrossNamespaceVolumeDataSource")) {
    spec.clear_data_source_ref();
  }
  if (const auto source_ref = given.data_source_ref(); source_ref.is_set()) {
    if (!given.has_data_source() && source_ref.namespace_().empty()) {
      api::Document local(source_ref);
      local.edit().clear_namespace();
      spec.set_data_source(corev1::TypedLocalObjectReference(local.json()));
    }
    return;
  }
  const auto source = given.data_source();
  const std::string group_kind = source.api_group() + "/" + source.kind();
  if (group_kind == "/PersistentVolumeClaim" ||
      group_kind == "snapshot.storage.k8s.io/VolumeSnapshot") {
    spec.set_data_source_ref(corev1::TypedObjectReference(source.json()));
  } else {
    spec.clear_data_source();
  }
}

Result<void> namespace_create(Call&, Value& doc) {
  constexpr std::string_view kFinalizer = "kubernetes";
  const auto finalizers = api::edit<corev1::Namespace>(doc).spec().finalizers();
  if (!finalizers.view().contains(kFinalizer)) finalizers.add(kFinalizer);
  set_name_label(doc);
  return {};
}

Result<void> namespace_update(Call&, Value& doc, const Value& old) {
  // Only the finalize subresource removes finalizers.
  api::edit<corev1::Namespace>(doc).spec().set_finalizers(
      if_set(corev1::Namespace(old).spec().finalizers()));
  set_name_label(doc);
  return {};
}

Result<void> check_namespace_delete(Call& call, const Value& doc) {
  const auto& name = api::object_meta(doc).name();
  if (name != "default" && name != "kube-system" && name != "kube-public") return {};
  return errors::forbidden(call.resource, name, "this namespace may not be deleted");
}

Result<void> node_create(Call&, Value& doc) {
  normalize_pod_cidrs(api::edit<corev1::Node>(doc));
  return {};
}

// Only the names of its Secrets are kept.
Result<void> service_account_create(Call&, Value& doc) {
  for (const auto secret : api::edit<corev1::ServiceAccount>(doc).secrets().items()) {
    const std::string name = secret.view().name();
    secret.json() = Value::object();
    secret.set_name(api::omit_empty(name));
  }
  return {};
}

Result<void> limit_range_create(Call& call, Value& doc) {
  if (api::object_meta(doc).name().empty())
    edit_metadata(doc).set_name(call.core.env.random->uuid());
  return {};
}

Result<void> pv_create(Call& call, Value& doc) {
  api::edit<corev1::PersistentVolume>(doc).status().set_last_phase_transition_time(call.core.now());
  return {};
}

std::optional<std::string> namespace_of_claim(const Value& doc) {
  const auto& ns = corev1::PersistentVolume(doc).spec().claim_ref().namespace_();
  return ns.empty() ? std::nullopt : std::optional(std::string(ns.view()));
}

// The time of a phase change is filled in unless the writer gives a new one.
void pv_status(Call& call, Value& doc, const Value& old) {
  const auto now = corev1::PersistentVolume(doc).status();
  const auto before = corev1::PersistentVolume(old).status();
  std::string time = now.last_phase_transition_time();
  if (time.empty()) time = before.last_phase_transition_time();
  if (now.phase() != before.phase() && time == before.last_phase_transition_time())
    time = call.core.now();
  if (time.empty()) return;
  api::edit<corev1::PersistentVolume>(doc).status().set_last_phase_transition_time(time);
}

void pvc_before_admission(Call&, Value& doc, const Value* old) {
  using Claim = corev1::PersistentVolumeClaim;
  if (old && Claim(doc).spec() == Claim(*old).spec()) return;
  normalize_data_source(api::edit<Claim>(doc).spec());
}

// A local APIService is available immediately.
Result<void> api_service_create(Call& call, Value& doc) {
  const auto service = api::edit<api::apiregistrationv1::APIService>(doc);
  if (service.view().spec().has_service()) return {};
  service.status()
      .conditions()
      .add()
      .set_type("Available")
      .set_status("True")
      .set_last_transition_time(call.core.now())
      .set_reason("Local")
      .set_message("Local APIServices are always available");
  return {};
}

// The requester's identity comes from authentication, not from the request body.
Result<void> csr_create(Call& call, Value& doc) {
  const User user = call.context.user ? *call.context.user : User();
  const auto spec = api::edit<CertificateSigningRequest>(doc).spec();
  spec.set_username(user.name).set_uid(api::omit_empty(user.uid)).set_groups(user.groups);
  spec.clear_extra();
  for (const auto& [key, values] : user.extra) spec.extra().set(key, values);
  return {};
}

Result<void> csr_update(Call&, Value& doc, const Value& old) {
  api::edit<CertificateSigningRequest>(doc).set_spec(CertificateSigningRequest(old).spec());
  return {};
}

void csr_status(Call& call, Value& doc, const Value& old) {
  const auto status = api::edit<CertificateSigningRequest>(doc).status();
  // Only a signer sets the certificate.
  if (call.target.subresource == "approval") {
    status.set_certificate(api::omit_empty(CertificateSigningRequest(old).status().certificate()));
  }
  const std::string now = call.core.now();
  const auto before = CertificateSigningRequest(old).status();
  for (const auto condition : status.conditions().items()) {
    const std::string type = condition.view().type();
    const auto previous = api::find_condition(before, type);
    // A signer cannot change a decision, even if it sends it in another form.
    if (call.target.subresource == "status" && previous.is_set() &&
        (type == "Approved" || type == "Denied"))
      condition.json() = previous.json();
    if (condition.view().last_update_time().empty()) condition.set_last_update_time(now);
    if (!condition.view().last_transition_time().empty()) continue;
    const bool same = previous.is_set() && previous.status() == condition.view().status() &&
                      !previous.last_transition_time().empty();
    condition.set_last_transition_time(same ? std::string(previous.last_transition_time()) : now);
  }
}

void deployment_status(Call&, Value& doc, const Value& old) {
  edit_metadata(doc).set_labels(if_set(api::object_meta(old).labels()));
}

Result<void> check_priority_class_delete(Call& call, const Value& doc) {
  const auto& name = api::object_meta(doc).name();
  if (name != "system-node-critical" && name != "system-cluster-critical") return {};
  if (call.context.deletes_collection) return {};  // as upstream; test suites clean up this way
  return errors::forbidden(call.resource, name,
                           "this is a system priority class and cannot be deleted");
}

void crd_delete(Call& call, Value& doc) {
  // The controller removes it when no object of the kind is left.
  add_finalizer(doc, "customresourcecleanup.apiextensions.k8s.io");
  const auto conditions = api::edit<CustomResourceDefinition>(doc).status().conditions();
  conditions.erase_if([](auto c) { return c.type() == "Terminating"; });
  conditions.add()
      .set_type("Terminating")
      .set_status("True")
      .set_last_transition_time(call.core.now())
      .set_reason("InstanceDeletionPending")
      .set_message(
          "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon");
}

constexpr std::string_view kDaemonSetStatus =
    R"({"currentNumberScheduled":0,"desiredNumberScheduled":0,)"
    R"("numberMisscheduled":0,"numberReady":0})";
constexpr std::string_view kBudgetStatus =
    R"({"currentHealthy":0,"desiredHealthy":0,"disruptionsAllowed":0,"expectedPods":0})";

// The generation of a DaemonSet's template: a former field that clients still read from this
// annotation.
constexpr const char* kTemplateGeneration = "deprecated.daemonset.template.generation";

void set_template_generation(Value& doc, std::int64_t generation) {
  edit_metadata(doc).annotations().set(kTemplateGeneration, fmt::to_string(generation));
}

void default_template_generation(Value& doc) {
  if (!api::object_meta(doc).annotations().contains(kTemplateGeneration))
    set_template_generation(doc, 0);
}

Result<void> check_template_generation(const Value& doc) {
  const auto annotations = api::object_meta(doc).annotations();
  if (!annotations.contains(kTemplateGeneration) ||
      parse_integer<std::int64_t>(annotations[kTemplateGeneration]))
    return {};
  return bad_request(fmt::format("the annotation {} must be an integer", kTemplateGeneration));
}

Result<void> daemon_set_create(Call&, Value& doc) {
  SKIFF_CHECK(check_template_generation(doc));
  const auto& text = api::object_meta(doc).annotations()[kTemplateGeneration];
  if (parse_integer<std::int64_t>(text).value_or(0) < 1) set_template_generation(doc, 1);
  return {};
}

Result<void> daemon_set_update(Call&, Value& doc, const Value& old) {
  const auto& text = api::object_meta(old).annotations()[kTemplateGeneration];
  if (api::object_meta(doc).annotations()[kTemplateGeneration] != text)
    SKIFF_CHECK(check_template_generation(doc));
  using api::appsv1::DaemonSet;
  const std::int64_t generation = parse_integer<std::int64_t>(text).value_or(0);
  const bool changed = DaemonSet(doc).spec().template_() != DaemonSet(old).spec().template_();
  set_template_generation(doc, std::max<std::int64_t>(generation, 1) + (changed ? 1 : 0));
  return {};
}

// Warns if a node leaves NetworkPolicies to a CNI plugin, because some plugins ignore them.
void warn_if_not_enforced(Call& call, const Value&, const Value*, api::FieldErrors& errors) {
  for (const ItemPtr& item : call.core.all("", "nodes", "")) {
    // Avoids decoding every Node of a large cluster.
    if (item->value.find(wellknown::kNetworkPolicyByPlugin) == std::string::npos &&
        item->value.find(wellknown::kSkiffVersionMark) != std::string::npos) {
      continue;
    }
    const api::Ptr<api::corev1::Node> node(object_of(item));
    const bool by_plugin = node->annotations().contains(wellknown::kNetworkPolicyByPlugin);
    if (!by_plugin && !wellknown::runs_upstream_kubelet(*node)) continue;
    const std::string with = by_plugin ? "--pod-network cni" : "upstream's kubelet";
    errors.warn("skiff does not enforce NetworkPolicies on nodes with " + with + ", such as " +
                node->name() +
                "; this policy has no effect there unless the CNI plugin enforces it");
    return;
  }
}

Result<void> autoscaler_create(Call&, Value& doc) {
  drop_autoscaler_v1_annotations(doc);
  return {};
}

// An update hook that does what the create hook does.
template <auto on_create>
Result<void> as_on_create(Call& call, Value& doc, const Value&) {
  return on_create(call, doc);
}

using StrategyTable = std::map<std::pair<std::string_view, std::string_view>, Strategy>;

// These add a row, unless it exists, and return it.
Strategy& row(StrategyTable& rows, std::string_view group, std::string_view plural) {
  return rows[{group, plural}];
}

Strategy& with_generation(StrategyTable& rows, std::string_view group, std::string_view plural,
                          std::string_view initial_status = "") {
  Strategy& s = row(rows, group, plural);
  s.has_generation = true;
  s.initial_status = initial_status;
  return s;
}

Strategy& created_on_update(StrategyTable& rows, std::string_view group, std::string_view plural) {
  Strategy& s = row(rows, group, plural);
  s.create_on_update = true;
  return s;
}

Strategy& with_status(StrategyTable& rows, std::string_view group, std::string_view plural,
                      std::string_view status) {
  Strategy& s = row(rows, group, plural);
  s.initial_status = status;
  return s;
}

void add_core(StrategyTable& rows) {
  constexpr api::Releases kPodsHaveGeneration = api::Releases::since(33);
  Strategy& pod = row(rows, "", "pods");
  pod.has_generation = kPodsHaveGeneration.in_effect();
  pod.returns_deleted = true;
  pod.on_create = pods::on_create;
  pod.on_status = pods::on_status;
  pod.before_admission = pods::before_admission;
  pod.grace_period = pods::grace_period;

  Strategy& service = with_status(rows, "", "services", R"({"loadBalancer":{}})");
  service.create_on_update = true;
  service.returns_deleted = true;
  service.removed_with = "endpoints";
  service.on_create = services::on_create;
  service.on_update = services::on_update;

  Strategy& ns = with_status(rows, "", "namespaces", R"({"phase":"Active"})");
  ns.on_create = namespace_create;
  ns.on_update = namespace_update;
  ns.check_delete = check_namespace_delete;
  ns.deletes_contents_first = true;
  ns.returns_deleted = true;

  Strategy& node = row(rows, "", "nodes");
  node.keeps_status = true;
  node.on_create = node_create;
  node.on_update = as_on_create<node_create>;

  Strategy& claim = with_status(rows, "", "persistentvolumeclaims", R"({"phase":"Pending"})");
  claim.returns_deleted = true;
  claim.before_admission = pvc_before_admission;

  Strategy& volume = with_status(rows, "", "persistentvolumes", R"({"phase":"Pending"})");
  volume.returns_deleted = true;
  volume.on_create = pv_create;
  volume.on_status = pv_status;
  volume.served_namespace = namespace_of_claim;

  Strategy& controller = with_generation(rows, "", "replicationcontrollers", R"({"replicas":0})");
  controller.orphans_by_default = true;

  Strategy& event = created_on_update(rows, "", "events");
  event.garbage_collected = false;
  event.expires = true;

  Strategy& quota = with_status(rows, "", "resourcequotas", "{}");
  quota.returns_deleted = true;

  Strategy& account = row(rows, "", "serviceaccounts");
  account.returns_deleted = true;
  account.on_create = service_account_create;
  account.on_update = as_on_create<service_account_create>;
  Strategy& pod_template = with_generation(rows, "", "podtemplates");
  pod_template.returns_deleted = true;
  created_on_update(rows, "", "endpoints");
  created_on_update(rows, "", "limitranges").on_create = limit_range_create;
}

void add_workloads(StrategyTable& rows) {
  Strategy& deployment = with_generation(rows, "apps", "deployments", "{}");
  deployment.on_status = deployment_status;
  // Its annotations are copied to the ReplicaSet.
  deployment.raises_generation = [](const Value& doc, const Value& old, bool spec_changed) {
    return spec_changed ||
           api::object_meta(doc).annotations() != api::object_meta(old).annotations();
  };
  with_generation(rows, "apps", "replicasets", R"({"replicas":0})");
  with_generation(rows, "apps", "statefulsets", R"({"availableReplicas":0,"replicas":0})");
  Strategy& daemon_set = with_generation(rows, "apps", "daemonsets", kDaemonSetStatus);
  daemon_set.before_tracking = default_template_generation;
  daemon_set.on_create = daemon_set_create;
  daemon_set.on_update = daemon_set_update;
  Strategy& job = with_generation(rows, "batch", "jobs", "{}");
  job.orphans_by_default = true;
  job.warns_of_orphans = true;
  job.on_create = jobs::job_create;
  job.validate = jobs::validate_job;
  job.inherits_labels = true;
  with_generation(rows, "batch", "cronjobs", "{}");
  Strategy& autoscaler = with_status(rows, "autoscaling", "horizontalpodautoscalers",
                                     R"({"currentMetrics":null,"desiredReplicas":0})");
  autoscaler.has_generation = api::feature_enabled("HPAGeneration");
  autoscaler.on_create = autoscaler_create;
  autoscaler.on_update = as_on_create<autoscaler_create>;
  with_generation(rows, "policy", "poddisruptionbudgets", kBudgetStatus);
  Strategy& priority = with_generation(rows, "scheduling.k8s.io", "priorityclasses");
  priority.raises_generation = [](const Value&, const Value&, bool) { return false; };
  priority.check_delete = check_priority_class_delete;
}

void add_others(StrategyTable& rows) {
  created_on_update(rows, "coordination.k8s.io", "leases");
  created_on_update(rows, "node.k8s.io", "runtimeclasses");
  for (const std::string_view plural :
       {"roles", "rolebindings", "clusterroles", "clusterrolebindings"}) {
    created_on_update(rows, "rbac.authorization.k8s.io", plural);
  }
  Strategy& slice = with_generation(rows, "discovery.k8s.io", "endpointslices");
  slice.raises_generation = [](const Value& doc, const Value& old, bool spec_changed) {
    return spec_changed || api::object_meta(doc).labels() != api::object_meta(old).labels();
  };
  with_generation(rows, "networking.k8s.io", "ingresses", R"({"loadBalancer":{}})");
  with_generation(rows, "networking.k8s.io", "ingressclasses");
  Strategy& attributes = row(rows, "storage.k8s.io", "volumeattributesclasses");
  attributes.returns_deleted = true;
  Strategy& policy = with_generation(rows, "networking.k8s.io", "networkpolicies");
  policy.validate = warn_if_not_enforced;
  policy.counts_empty_fields = true;
  with_status(rows, "networking.k8s.io", "servicecidrs", "{}");
  for (const std::string_view plural :
       {"mutatingwebhookconfigurations", "validatingwebhookconfigurations"}) {
    with_generation(rows, "admissionregistration.k8s.io", plural).counts_empty_fields = true;
  }
  with_generation(rows, "admissionregistration.k8s.io", "validatingadmissionpolicies", "{}");
  with_generation(rows, "admissionregistration.k8s.io", "validatingadmissionpolicybindings");
  with_generation(rows, "admissionregistration.k8s.io", "mutatingadmissionpolicies");
  with_generation(rows, "admissionregistration.k8s.io", "mutatingadmissionpolicybindings");
  with_generation(rows, "flowcontrol.apiserver.k8s.io", "flowschemas", "{}");
  with_generation(rows, "flowcontrol.apiserver.k8s.io", "prioritylevelconfigurations", "{}");
  Strategy& crd = with_generation(rows, "apiextensions.k8s.io", "customresourcedefinitions",
                                  R"({"acceptedNames":{"kind":"","plural":""},"conditions":[]})");
  crd.on_create = crds::on_create;
  crd.on_update = crds::on_update;
  crd.validate = crds::validate;
  crd.validate_undecoded = crds::validate_undecoded;
  crd.on_delete = crd_delete;
  Strategy& api_service = with_status(rows, "apiregistration.k8s.io", "apiservices", "{}");
  api_service.on_create = api_service_create;
  with_status(rows, "storagemigration.k8s.io", "storageversionmigrations", "{}");
  for (const std::string_view plural : {"csinodes", "csidrivers", "storageclasses"}) {
    Strategy& s = row(rows, "storage.k8s.io", plural);
    s.returns_deleted = true;
    // A CSIDriver has no generation until its spec changes.
    if (plural == "csidrivers")
      s.raises_generation = [](const Value&, const Value&, bool changed) { return changed; };
  }
  Strategy& attachment = row(rows, "storage.k8s.io", "volumeattachments");
  attachment.returns_deleted = true;
  attachment.initial_status = R"({"attached":false})";
}

void add_certificates(StrategyTable& rows) {
  Strategy& csr = with_status(rows, "certificates.k8s.io", "certificatesigningrequests", "{}");
  csr.on_create = csr_create;
  csr.on_update = csr_update;
  csr.on_status = csr_status;
  with_status(rows, "certificates.k8s.io", "podcertificaterequests", "{}");
}

void add_devices(StrategyTable& rows) {
  constexpr std::string_view kGroup = "resource.k8s.io";
  Strategy& claim = with_status(rows, kGroup, "resourceclaims", "{}");
  claim.validate = devices::check_claim;
  claim.on_status = devices::claim_status;
  Strategy& claim_template = row(rows, kGroup, "resourceclaimtemplates");
  claim_template.validate = devices::check_template;
  Strategy& slice = with_generation(rows, kGroup, "resourceslices");
  slice.on_create = devices::slice_create;
  slice.on_update = as_on_create<devices::slice_create>;
  Strategy& rule = with_generation(rows, kGroup, "devicetaintrules", "{}");
  rule.on_create = devices::taint_rule_create;
  rule.on_update = devices::taint_rule_update;
  Strategy& device_class = with_generation(rows, kGroup, "deviceclasses");
  for (Strategy* s : {&claim, &claim_template, &slice, &rule, &device_class})
    s->returns_deleted = true;
}

// The kinds whose updates must name a resourceVersion.
constexpr std::pair<std::string_view, std::string_view> kConditionalUpdates[] = {
    {"admissionregistration.k8s.io", "mutatingadmissionpolicies"},
    {"admissionregistration.k8s.io", "mutatingadmissionpolicybindings"},
    {"admissionregistration.k8s.io", "mutatingwebhookconfigurations"},
    {"admissionregistration.k8s.io", "validatingadmissionpolicies"},
    {"admissionregistration.k8s.io", "validatingadmissionpolicybindings"},
    {"admissionregistration.k8s.io", "validatingwebhookconfigurations"},
    {"apiextensions.k8s.io", "customresourcedefinitions"},
    {"apiregistration.k8s.io", "apiservices"},
    {"certificates.k8s.io", "clustertrustbundles"},
    {"certificates.k8s.io", "podcertificaterequests"},
    {"coordination.k8s.io", "leases"},
    {"node.k8s.io", "runtimeclasses"},
    {"policy", "poddisruptionbudgets"},
    {"resource.k8s.io", "devicetaintrules"},
    {"storage.k8s.io", "csidrivers"},
    {"storage.k8s.io", "csinodes"},
    {"storage.k8s.io", "csistoragecapacities"},
    {"storage.k8s.io", "volumeattachments"},
    {"storagemigration.k8s.io", "storageversionmigrations"},
};

StrategyTable make_table() {
  StrategyTable rows;
  add_core(rows);
  add_workloads(rows);
  add_others(rows);
  add_certificates(rows);
  add_devices(rows);
  for (const auto& [group, plural] : kConditionalUpdates)
    row(rows, group, plural).needs_resource_version = true;
  return rows;
}

}  // namespace

const Strategy& strategy_of(const api::Resource& stored) {
  static const auto table = make_table();
  static const Strategy defaults;
  static const Strategy custom{.has_generation = true, .needs_resource_version = true};
  if (stored.custom) return custom;
  const auto at = table.find({stored.group, stored.plural});
  return at == table.end() ? defaults : at->second;
}

void add_finalizer(Value& doc, std::string_view finalizer) {
  const auto finalizers = edit_metadata(doc).finalizers();
  if (!finalizers.view().contains(finalizer)) finalizers.add(finalizer);
}

bool delete_returns_object(const api::Resource& resource) {
  return strategy_of(keys::hub(resource)).returns_deleted;
}

}  // namespace skiff::registry
