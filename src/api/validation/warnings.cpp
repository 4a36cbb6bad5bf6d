// API warnings (KEP-1693) for input that is valid but probably a mistake. kubectl prints them.
#include <fmt/format.h>

#include "skiff/api/feature_gates.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/batch.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/api/views/node.hpp"
#include "skiff/api/views/resource.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

// The name becomes part of a pod's hostname.
void warn_about_name(const Subject& s) {
  if (s.old) return;
  const auto errors = dns1123_label_errors(object_meta(s.doc).name());
  if (errors.empty()) return;
  s.errors.warn("metadata.name: a DNS label is recommended, because hostnames are made from it: " +
                join(errors, "; "));
}

void warn_for_pod(const Subject& s) {
  warn_about_name(s);
  if (!s.old) warn_about_pod(s.errors, "", corev1::PodTemplateSpec(s.doc));
}

void warn_for_pod_template(const Subject& s) {
  const corev1::PodTemplateSpec pod = corev1::PodTemplate(s.doc).template_();
  if (pod != corev1::PodTemplate(s.before()).template_()) warn_about_pod(s.errors, "template", pod);
}

template <class Workload>
void warn_for_workload(const Subject& s) {
  const auto spec = Workload(s.doc).spec();
  if (spec != Workload(s.before()).spec())
    warn_about_pod(s.errors, "spec.template", spec.template_());
}

void warn_about_annotation(const Subject& s, std::string_view name, std::string_view replacement) {
  if (!object_meta(s.doc).annotations().contains(name)) return;
  s.errors.warn(
      fmt::format(R"(metadata.annotations[{}]: deprecated; use "{}" instead)", name, replacement));
}

template <class Workload>
void warn_for_named_workload(const Subject& s) {
  warn_about_name(s);
  warn_for_workload<Workload>(s);
}

void warn_for_stateful_set(const Subject& s) {
  warn_for_workload<appsv1::StatefulSet>(s);
  const auto spec = appsv1::StatefulSet(s.doc).spec();
  for (const auto& [path, claim] :
       elements("spec.volumeClaimTemplates", spec.volume_claim_templates())) {
    const auto resources = claim.spec().resources();
    warn_about_fractional_bytes(s.errors, path, resources.limits(), resources.requests());
  }
}

void warn_about_history_limit(const Subject& s) {
  if (appsv1::StatefulSet(s.doc).spec().revision_history_limit() < 0)
    s.errors.warn("spec.revisionHistoryLimit: a negative value keeps all revisions; use 0 or more");
}

void warn_about_job(FieldErrors& errors, const Path& path, batchv1::JobSpec spec) {
  constexpr std::int64_t kManyCompletions = 100'000, kHighParallelism = 10'000;
  if (spec.completion_mode() == batchv1::CompletionMode::kIndexed &&
      spec.completions() > kManyCompletions && spec.parallelism() > kHighParallelism)
    errors.warn(path + ": completedIndexes may become too long for an Indexed Job of this size");
  warn_about_pod(errors, child(path, "template"), spec.template_());
}

void warn_for_job(const Subject& s) {
  warn_about_name(s);
  const batchv1::JobSpec spec = batchv1::Job(s.doc).spec();
  if (spec != batchv1::Job(s.before()).spec()) warn_about_job(s.errors, "spec", spec);
}

void warn_for_cron_job(const Subject& s) {
  warn_about_name(s);
  const batchv1::CronJobSpec spec = batchv1::CronJob(s.doc).spec();
  if (spec != batchv1::CronJob(s.before()).spec())
    warn_about_job(s.errors, "spec.jobTemplate.spec", spec.job_template().spec());
  if (s.old && spec.schedule().find("TZ") != std::string::npos)
    s.errors.warn("spec.schedule: TZ and CRON_TZ are not supported; use timeZone");
}

void warn_for_claim(const Subject& s) {
  warn_about_annotation(s, "volume.beta.kubernetes.io/storage-class", "storageClassName");
  const auto resources = corev1::PersistentVolumeClaim(s.doc).spec().resources();
  warn_about_fractional_bytes(s.errors, "spec", resources.limits(), resources.requests());
}

void warn_for_volume(const Subject& s) {
  const corev1::PersistentVolumeSpec spec = corev1::PersistentVolume(s.doc).spec();
  warn_about_annotation(s, "volume.beta.kubernetes.io/storage-class", "storageClassName");
  warn_about_annotation(s, "volume.beta.kubernetes.io/mount-options", "mountOptions");
  if (spec.persistent_volume_reclaim_policy() == corev1::PersistentVolumeReclaimPolicy::kRecycle)
    s.errors.warn("spec.persistentVolumeReclaimPolicy: Recycle is deprecated; use a StorageClass");
  warn_about_node_terms(s.errors, "spec.nodeAffinity.required", spec.node_affinity().required());
  warn_about_volume_source(s.errors, "spec", spec);
}

void warn_about_addresses(FieldErrors& errors, Elements<std::string> addresses) {
  for (const auto& [here, address] : addresses) warn_about_address(errors, here, address);
}

void warn_for_network_policy(const Subject& s) {
  const auto warn = [&](Elements<networkingv1::NetworkPolicyPeer> peers) {
    for (const auto& [here, peer] : peers) {
      warn_about_address(s.errors, child(here, "ipBlock.cidr"), peer.ip_block().cidr());
      warn_about_addresses(s.errors, elements(here, "ipBlock.except", peer.ip_block().except()));
    }
  };
  const auto spec = networkingv1::NetworkPolicy(s.doc).spec();
  for (const auto& [here, rule] : elements("spec.ingress", spec.ingress()))
    warn(elements(here, "from", rule.from()));
  for (const auto& [here, rule] : elements("spec.egress", spec.egress()))
    warn(elements(here, "to", rule.to()));
}

void warn_about_pod_ranges(const Subject& s) {
  warn_about_addresses(s.errors, elements("spec.podCIDRs", corev1::Node(s.doc).spec().pod_cidrs()));
}

void warn_for_node(const Subject& s) {
  if (!corev1::Node(s.doc).spec().external_id().empty())
    s.errors.warn("spec.externalID: deprecated and unused");
}

void warn_for_secret(const Subject& s) {
  const corev1::Secret secret(s.doc);
  if (secret.type() != "kubernetes.io/tls") return;
  for (const auto& [name, block] :
       {std::pair("tls.crt", "CERTIFICATE-----"), std::pair("tls.key", "PRIVATE KEY-----")}) {
    const auto text = base64_decode(secret.data()[name]);
    if (!text || text->find(block) == std::string::npos)
      return s.errors.warn(fmt::format("data[{}]: has no PEM data of the expected type", name));
  }
}

void warn_for_service(const Subject& s) {
  const corev1::ServiceSpec spec = corev1::Service(s.doc).spec();
  const bool is_external_name = spec.type() == corev1::ServiceType::kExternalName;
  warn_about_addresses(s.errors, elements("spec.clusterIPs", spec.cluster_ips()));
  warn_about_addresses(s.errors, elements("spec.externalIPs", spec.external_ips()));
  warn_about_addresses(
      s.errors, elements("spec.loadBalancerSourceRanges", spec.load_balancer_source_ranges()));
  warn_about_address(s.errors, "spec.loadBalancerIP", spec.load_balancer_ip());
  if (!spec.external_name().empty() && !is_external_name)
    s.errors.warn(R"(spec.externalName is ignored when spec.type is not "ExternalName")");
  warn_about_annotation(s, "service.kubernetes.io/topology-aware-hints",
                        "service.kubernetes.io/topology-mode");
  if (spec.external_ips().is_set() && is_external_name)
    s.errors.warn(R"(spec.externalIPs is ignored when spec.type is "ExternalName")");
}

void warn_about_prefer_close(const Subject& s) {
  const auto distribution = corev1::Service(s.doc).spec().traffic_distribution();
  if (distribution == corev1::TrafficDistribution::kPreferClose)
    s.errors.warn(R"(spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone")");
}

void warn_about_external_ips(const Subject& s) {
  const corev1::ServiceSpec spec = corev1::Service(s.doc).spec();
  if (spec.external_ips().is_set() && spec.type() != corev1::ServiceType::kExternalName &&
      spec.cluster_ip() != "None")
    s.errors.warn("spec.externalIPs is deprecated since v1.36");
}

void warn_for_headless_service(const Subject& s) {
  const corev1::ServiceSpec spec = corev1::Service(s.doc).spec();
  if (spec.cluster_ip() != "None") return;
  if (!spec.load_balancer_ip().empty())
    s.errors.warn("spec.loadBalancerIP is ignored for headless services");
  if (spec.external_ips().is_set())
    s.errors.warn("spec.externalIPs is ignored for headless services");
  if (spec.session_affinity() == corev1::ServiceAffinity::kClientIP)
    s.errors.warn("spec.SessionAffinity is ignored for headless services");
}

void warn_for_ingress(const Subject& s) {
  const networkingv1::Ingress ingress(s.doc);
  if (s.old || ingress.spec().has_ingress_class_name() ||
      !ingress.annotations().contains("kubernetes.io/ingress.class"))
    return;
  s.errors.warn(R"(annotation "kubernetes.io/ingress.class" is deprecated, )"
                R"(please use 'spec.ingressClassName' instead)");
}

void warn_for_quota(const Subject& s) {
  if (s.old) return;
  const auto hard = corev1::ResourceQuota(s.doc).spec().hard();
  for (const std::string name : {"cpu", "memory", "storage", "ephemeral-storage"}) {
    std::string requests = "requests." + name;
    if (!hard.contains(requests) && (name == "cpu" || name == "memory")) requests = name;
    const std::string limits = "limits." + name;
    const auto request = Quantity::parse(hard[requests].as_string());
    const auto limit = Quantity::parse(hard[limits].as_string());
    if (!request || !limit || *request <= *limit) continue;
    s.errors.warn(fmt::format("spec.hard: {} ({}) should be less than {} ({})", requests,
                              request->to_string(), limits, limit->to_string()));
  }
}

void warn_for_service_account(const Subject& s) {
  constexpr std::string_view kEnforce = "kubernetes.io/enforce-mountable-secrets";
  if (object_meta(s.doc).annotations().contains(kEnforce) &&
      !object_meta(s.before()).annotations().contains(kEnforce))
    s.errors.warn(
        fmt::format("metadata.annotations[{}]: deprecated; use separate namespaces", kEnforce));
}

void warn_for_endpoint_slice(const Subject& s) {
  if (!s.old && discoveryv1::EndpointSlice(s.doc).address_type().str() == "FQDN")
    s.errors.warn("addressType: FQDN is deprecated");
}

void warn_for_runtime_class(const Subject& s) {
  for (const auto [label, value] : nodev1::RuntimeClass(s.doc).scheduling().node_selector())
    warn_about_node_label(s.errors, "scheduling.nodeSelector", label);
}

void warn_for_storage_class(const Subject& s) {
  for (const auto& [path, term] :
       elements("allowedTopologies", storagev1::StorageClass(s.doc).allowed_topologies())) {
    const Path list = child(path, "matchLabelExpressions");
    for (const auto& [here, expression] : elements(list, term.match_label_expressions()))
      warn_about_node_label(s.errors, child(here, "key"), expression.key());
  }
}

void warn_for_storage_capacity(const Subject& s) {
  const auto topology = storagev1::CSIStorageCapacity(s.doc).node_topology();
  for (const auto& [path, expression] :
       elements("nodeTopology.matchExpressions", topology.match_expressions()))
    warn_about_node_label(s.errors, child(path, "key"), expression.key());
  for (const auto [label, value] : topology.match_labels())
    warn_about_node_label(s.errors, child("nodeTopology.matchLabels", label), label);
}

void warn_for_csi_driver(const Subject& s) {
  const auto spec = storagev1::CSIDriver(s.doc).spec();
  if (spec.token_requests().empty() || spec.has_service_account_token_in_secrets() ||
      spec.token_requests() == storagev1::CSIDriver(s.before()).spec().token_requests() ||
      !feature_enabled("CSIServiceAccountTokenSecrets"))
    return;
  s.errors.warn(
      "spec.serviceAccountTokenInSecrets: set it if the driver supports it, so that tokens are not "
      "logged");
}

void warn_for_resource_slice(const Subject& s) {
  const auto& driver = resourcev1::ResourceSlice(s.doc).spec().driver();
  if (driver != lower(driver)) s.errors.warn("spec.driver: should be in lower case");
}

constexpr Releases kReservesStaticNames = Releases::since(36);

void warn_for_admission_configuration(const Subject& s) {
  if (object_meta(s.doc).name().ends_with(".static.k8s.io"))
    s.errors.warn(
        R"(metadata.name: the suffix ".static.k8s.io" is reserved for configuration files)");
}

}  // namespace

void warn_about_address(FieldErrors& errors, const Path& path, std::string_view text) {
  std::string better;
  if (const auto range = Prefix::parse(text); range) {
    const Prefix network = network_of(*range);
    better = network.to_string();
    if (network.address != range->address)
      better += " or " + host_prefix(range->address).to_string();
  } else if (const auto ip = IpAddress::parse(text); ip) {
    better = ip->to_string();
  }
  if (!better.empty() && better != text)
    errors.warn(fmt::format(R"({}: "{}" should be written as {})", path, text, better));
}

const KindRules kWarningRules = {
    {"io.k8s.api.core.v1.Pod", warn_for_pod},
    {"io.k8s.api.core.v1.PodTemplate", warn_for_pod_template},
    {"io.k8s.api.core.v1.PersistentVolume", warn_for_volume},
    {"io.k8s.api.core.v1.Node", warn_for_node},
    {"io.k8s.api.core.v1.Node", warn_about_pod_ranges, false, kWarnsAboutAllAddresses},
    {"io.k8s.api.core.v1.Secret", warn_for_secret},
    {"io.k8s.api.core.v1.ReplicationController",
     warn_for_named_workload<corev1::ReplicationController>},
    {"io.k8s.api.apps.v1.Deployment", warn_for_named_workload<appsv1::Deployment>},
    {"io.k8s.api.apps.v1.ReplicaSet", warn_for_named_workload<appsv1::ReplicaSet>},
    {"io.k8s.api.apps.v1.StatefulSet", warn_for_stateful_set},
    {"io.k8s.api.apps.v1.StatefulSet", warn_about_history_limit, false, Releases::since(33)},
    {"io.k8s.api.apps.v1.DaemonSet", warn_for_workload<appsv1::DaemonSet>},
    {"io.k8s.api.batch.v1.Job", warn_for_job},
    {"io.k8s.api.batch.v1.CronJob", warn_for_cron_job},
    {"io.k8s.api.core.v1.PersistentVolumeClaim", warn_for_claim},
    {"io.k8s.api.core.v1.Service", warn_for_service},
    {"io.k8s.api.core.v1.Service", warn_about_prefer_close, false, Releases::since(35)},
    {"io.k8s.api.core.v1.Service", warn_about_external_ips, false, Releases::since(36)},
    {"io.k8s.api.core.v1.Service", warn_for_headless_service, false, Releases::since(34)},
    {"io.k8s.api.networking.v1.Ingress", warn_for_ingress},
    {"io.k8s.api.networking.v1.NetworkPolicy", warn_for_network_policy, false,
     kWarnsAboutAllAddresses},
    {"io.k8s.api.core.v1.ResourceQuota", warn_for_quota},
    {"io.k8s.api.core.v1.ServiceAccount", warn_for_service_account, false, Releases::since(32)},
    {"io.k8s.api.discovery.v1.EndpointSlice", warn_for_endpoint_slice},
    {"io.k8s.api.node.v1.RuntimeClass", warn_for_runtime_class},
    {"io.k8s.api.storage.v1.StorageClass", warn_for_storage_class},
    {"io.k8s.api.storage.v1.CSIStorageCapacity", warn_for_storage_capacity},
    {"io.k8s.api.storage.v1.CSIDriver", warn_for_csi_driver},
    {"io.k8s.api.resource.v1.ResourceSlice", warn_for_resource_slice, false, Releases::since(35)},
    {"io.k8s.api.admissionregistration.v1.MutatingWebhookConfiguration",
     warn_for_admission_configuration, false, kReservesStaticNames},
    {"io.k8s.api.admissionregistration.v1.MutatingAdmissionPolicy",
     warn_for_admission_configuration, false, kReservesStaticNames},
    {"io.k8s.api.admissionregistration.v1.MutatingAdmissionPolicyBinding",
     warn_for_admission_configuration, false, kReservesStaticNames},
    {"io.k8s.api.admissionregistration.v1.ValidatingWebhookConfiguration",
     warn_for_admission_configuration, false, kReservesStaticNames},
    {"io.k8s.api.admissionregistration.v1.ValidatingAdmissionPolicy",
     warn_for_admission_configuration, false, kReservesStaticNames},
    {"io.k8s.api.admissionregistration.v1.ValidatingAdmissionPolicyBinding",
     warn_for_admission_configuration, false, kReservesStaticNames},
};

}  // namespace skiff::api
