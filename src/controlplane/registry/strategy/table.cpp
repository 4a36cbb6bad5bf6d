// The table of per-kind strategies.
#include <algorithm>

#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/wellknown/network_policy_support.hpp"
#include "skiff/api/wellknown/upstream_nodes.hpp"
#include "skiff/controlplane/registry/deletion.hpp"
#include "skiff/lib/base/text.hpp"
#include "storage/keys.hpp"
#include "strategy/devices.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry {
namespace {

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

Result<void> daemon_set_create(Call&, Value& doc) {
  if (!api::object_meta(doc).annotations().contains(kTemplateGeneration))
    set_template_generation(doc, 1);
  return {};
}

Result<void> daemon_set_update(Call&, Value& doc, const Value& old) {
  const std::string& text = api::object_meta(old).annotations()[kTemplateGeneration];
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

Strategy row(std::string_view group, std::string_view plural) {
  Strategy s;
  s.group = group;
  s.plural = plural;
  return s;
}

Strategy with_generation(std::string_view group, std::string_view plural,
                         std::string_view initial_status = "") {
  Strategy s = row(group, plural);
  s.has_generation = true;
  s.initial_status = initial_status;
  return s;
}

Strategy created_on_update(std::string_view group, std::string_view plural) {
  Strategy s = row(group, plural);
  s.create_on_update = true;
  return s;
}

Strategy with_status(std::string_view group, std::string_view plural, std::string_view status) {
  Strategy s = row(group, plural);
  s.initial_status = status;
  return s;
}

void add_core(std::vector<Strategy>& rows) {
  Strategy pod = with_generation("", "pods");
  pod.returns_deleted = true;
  pod.on_create = pods::on_create;
  pod.on_update = pods::on_update;
  pod.on_status = pods::on_status;
  pod.before_admission = pods::before_admission;
  pod.grace_period = pods::grace_period;
  rows.push_back(pod);

  Strategy service = with_status("", "services", R"({"loadBalancer":{}})");
  service.create_on_update = true;
  service.returns_deleted = true;
  service.on_create = services::on_create;
  service.on_update = services::on_update;
  rows.push_back(service);

  Strategy ns = with_status("", "namespaces", R"({"phase":"Active"})");
  ns.on_create = kinds::namespace_create;
  ns.on_update = kinds::namespace_update;
  ns.check_delete = kinds::check_namespace_delete;
  ns.deletes_contents_first = true;
  rows.push_back(ns);

  Strategy node = row("", "nodes");
  node.keeps_status = true;
  node.on_create = kinds::node_create;
  node.on_update = kinds::node_update;
  rows.push_back(node);

  Strategy claim = with_status("", "persistentvolumeclaims", R"({"phase":"Pending"})");
  claim.returns_deleted = true;
  claim.before_admission = kinds::pvc_before_admission;
  rows.push_back(claim);

  Strategy volume = with_status("", "persistentvolumes", R"({"phase":"Pending"})");
  volume.returns_deleted = true;
  volume.on_create = kinds::pv_create;
  volume.on_status = kinds::pv_status;
  rows.push_back(volume);

  Strategy controller = with_generation("", "replicationcontrollers", R"({"replicas":0})");
  controller.orphans_by_default = true;
  rows.push_back(controller);

  Strategy event = created_on_update("", "events");
  event.garbage_collected = false;
  event.expires = true;
  rows.push_back(event);

  Strategy quota = with_status("", "resourcequotas", "{}");
  quota.returns_deleted = true;
  rows.push_back(quota);

  Strategy account = row("", "serviceaccounts");
  account.returns_deleted = true;
  account.on_create = kinds::service_account_create;
  account.on_update = kinds::service_account_update;
  rows.push_back(account);
  Strategy pod_template = with_generation("", "podtemplates");
  pod_template.returns_deleted = true;
  rows.push_back(pod_template);
  rows.push_back(created_on_update("", "endpoints"));
  rows.push_back(created_on_update("", "limitranges"));
}

void add_workloads(std::vector<Strategy>& rows) {
  Strategy deployment = with_generation("apps", "deployments", "{}");
  deployment.on_status = kinds::deployment_status;
  // Its annotations are copied to the ReplicaSet.
  deployment.raises_generation = [](const Value& doc, const Value& old, bool spec_changed) {
    return spec_changed ||
           api::object_meta(doc).annotations() != api::object_meta(old).annotations();
  };
  rows.push_back(deployment);
  rows.push_back(with_generation("apps", "replicasets", R"({"replicas":0})"));
  rows.push_back(
      with_generation("apps", "statefulsets", R"({"availableReplicas":0,"replicas":0})"));
  Strategy daemon_set = with_generation("apps", "daemonsets", kDaemonSetStatus);
  daemon_set.on_create = daemon_set_create;
  daemon_set.on_update = daemon_set_update;
  rows.push_back(daemon_set);
  Strategy job = with_generation("batch", "jobs", "{}");
  job.orphans_by_default = true;
  job.warns_of_orphans = true;
  job.on_create = kinds::job_create;
  job.validate = kinds::validate_job;
  job.inherits_labels = true;
  rows.push_back(job);
  rows.push_back(with_generation("batch", "cronjobs", "{}"));
  Strategy autoscaler = with_status("autoscaling", "horizontalpodautoscalers",
                                    R"({"currentMetrics":null,"desiredReplicas":0})");
  autoscaler.has_generation = api::feature_enabled("HPAGeneration");
  rows.push_back(autoscaler);
  rows.push_back(with_generation("policy", "poddisruptionbudgets", kBudgetStatus));
  Strategy priority = with_generation("scheduling.k8s.io", "priorityclasses");
  priority.raises_generation = [](const Value&, const Value&, bool) { return false; };
  priority.check_delete = kinds::check_priority_class_delete;
  rows.push_back(priority);
}

void add_others(std::vector<Strategy>& rows) {
  rows.push_back(created_on_update("coordination.k8s.io", "leases"));
  for (const std::string_view plural :
       {"roles", "rolebindings", "clusterroles", "clusterrolebindings"}) {
    rows.push_back(created_on_update("rbac.authorization.k8s.io", plural));
  }
  Strategy slice = with_generation("discovery.k8s.io", "endpointslices");
  slice.raises_generation = [](const Value& doc, const Value& old, bool spec_changed) {
    return spec_changed || api::object_meta(doc).labels() != api::object_meta(old).labels();
  };
  rows.push_back(slice);
  rows.push_back(with_generation("networking.k8s.io", "ingresses", R"({"loadBalancer":{}})"));
  rows.push_back(with_generation("networking.k8s.io", "ingressclasses"));
  Strategy attributes = row("storage.k8s.io", "volumeattributesclasses");
  attributes.returns_deleted = true;
  rows.push_back(attributes);
  Strategy policy = with_generation("networking.k8s.io", "networkpolicies");
  policy.validate = warn_if_not_enforced;
  rows.push_back(policy);
  rows.push_back(with_status("networking.k8s.io", "servicecidrs", "{}"));
  rows.push_back(with_generation("admissionregistration.k8s.io", "mutatingwebhookconfigurations"));
  rows.push_back(
      with_generation("admissionregistration.k8s.io", "validatingwebhookconfigurations"));
  rows.push_back(
      with_generation("admissionregistration.k8s.io", "validatingadmissionpolicies", "{}"));
  rows.push_back(
      with_generation("admissionregistration.k8s.io", "validatingadmissionpolicybindings"));
  rows.push_back(with_generation("admissionregistration.k8s.io", "mutatingadmissionpolicies"));
  rows.push_back(
      with_generation("admissionregistration.k8s.io", "mutatingadmissionpolicybindings"));
  rows.push_back(with_generation("flowcontrol.apiserver.k8s.io", "flowschemas", "{}"));
  rows.push_back(
      with_generation("flowcontrol.apiserver.k8s.io", "prioritylevelconfigurations", "{}"));
  Strategy crd = with_generation("apiextensions.k8s.io", "customresourcedefinitions",
                                 R"({"acceptedNames":{"kind":"","plural":""},"conditions":[]})");
  crd.on_create = kinds::crd_create;
  crd.on_update = kinds::crd_update;
  crd.on_delete = kinds::crd_delete;
  rows.push_back(crd);
  Strategy api_service = with_status("apiregistration.k8s.io", "apiservices", "{}");
  api_service.on_create = kinds::api_service_create;
  rows.push_back(api_service);
  rows.push_back(with_status("storagemigration.k8s.io", "storageversionmigrations", "{}"));
  for (const std::string_view plural : {"csinodes", "csidrivers", "storageclasses"}) {
    Strategy s = row("storage.k8s.io", plural);
    s.returns_deleted = true;
    // A CSIDriver has no generation until its spec changes.
    if (plural == "csidrivers")
      s.raises_generation = [](const Value&, const Value&, bool changed) { return changed; };
    rows.push_back(s);
  }
  Strategy attachment = row("storage.k8s.io", "volumeattachments");
  attachment.returns_deleted = true;
  attachment.initial_status = R"({"attached":false})";
  rows.push_back(attachment);
}

void add_certificates(std::vector<Strategy>& rows) {
  Strategy csr = with_status("certificates.k8s.io", "certificatesigningrequests", "{}");
  csr.on_create = kinds::csr_create;
  csr.on_update = kinds::csr_update;
  csr.on_status = kinds::csr_status;
  rows.push_back(csr);
  rows.push_back(with_status("certificates.k8s.io", "podcertificaterequests", "{}"));
}

void add_devices(std::vector<Strategy>& rows) {
  constexpr std::string_view kGroup = "resource.k8s.io";
  Strategy claim = with_status(kGroup, "resourceclaims", "{}");
  claim.validate = devices::check_claim;
  claim.on_status = devices::claim_status;
  Strategy claim_template = row(kGroup, "resourceclaimtemplates");
  claim_template.validate = devices::check_template;
  Strategy slice = with_generation(kGroup, "resourceslices");
  slice.on_create = devices::slice_create;
  slice.on_update = devices::slice_update;
  Strategy rule = with_generation(kGroup, "devicetaintrules", "{}");
  rule.on_create = devices::taint_rule_create;
  rule.on_update = devices::taint_rule_update;
  for (Strategy s :
       {claim, claim_template, slice, rule, with_generation(kGroup, "deviceclasses")}) {
    s.returns_deleted = true;
    rows.push_back(s);
  }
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

std::map<std::pair<std::string_view, std::string_view>, Strategy> make_table() {
  std::vector<Strategy> rows;
  add_core(rows);
  add_workloads(rows);
  add_others(rows);
  add_certificates(rows);
  add_devices(rows);
  std::map<std::pair<std::string_view, std::string_view>, Strategy> table;
  for (const Strategy& s : rows) table.emplace(std::pair(s.group, s.plural), s);
  for (const auto& key : kConditionalUpdates)
    table.try_emplace(key, row(key.first, key.second)).first->second.needs_resource_version = true;
  return table;
}

}  // namespace

const Strategy& strategy_of(const api::Resource& stored) {
  static const auto table = make_table();
  static const Strategy defaults;
  static const Strategy custom = [] {
    Strategy s;
    s.has_generation = true;
    s.needs_resource_version = true;
    return s;
  }();
  if (stored.custom) return custom;
  const auto at = table.find({stored.group, stored.plural});
  return at == table.end() ? defaults : at->second;
}

void add_finalizer(Value& doc, std::string_view finalizer) {
  const auto finalizers = edit_metadata(doc).finalizers();
  if (!finalizers.view().contains(finalizer)) finalizers.add(finalizer);
}

bool delete_returns_object(const api::Resource& resource) {
  return strategy_of(keys::stored(resource)).returns_deleted;
}

}  // namespace skiff::registry
