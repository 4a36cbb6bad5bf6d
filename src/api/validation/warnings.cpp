// API warnings (KEP-1693) for input that is valid but probably a mistake. kubectl prints them.
#include <fmt/format.h>

#include "skiff/api/version.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/batch.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void warn_for_pod(const Subject& s) {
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

void warn_for_cron_job(const Subject& s) {
  const batchv1::CronJobSpec spec = batchv1::CronJob(s.doc).spec();
  if (spec == batchv1::CronJob(s.before()).spec()) return;
  warn_about_pod(s.errors, "spec.jobTemplate.spec.template",
                 spec.job_template().spec().template_());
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
  const bool headless = spec.cluster_ip() == "None";
  const bool has_external_ips = spec.external_ips().is_set();
  if (!spec.external_name().empty() && !is_external_name)
    s.errors.warn(R"(spec.externalName is ignored when spec.type is not "ExternalName")");
  warn_about_annotation(s, "service.kubernetes.io/topology-aware-hints",
                        "service.kubernetes.io/topology-mode");
  if (spec.traffic_distribution() == corev1::TrafficDistribution::kPreferClose &&
      release() >= Release{35})
    s.errors.warn(R"(spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone")");
  if (has_external_ips && is_external_name)
    s.errors.warn(R"(spec.externalIPs is ignored when spec.type is "ExternalName")");
  else if (has_external_ips && !headless && release() >= Release{36})
    s.errors.warn("spec.externalIPs is deprecated since v1.36");
  if (!headless) return;
  if (!spec.load_balancer_ip().empty())
    s.errors.warn("spec.loadBalancerIP is ignored for headless services");
  if (has_external_ips) s.errors.warn("spec.externalIPs is ignored for headless services");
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

}  // namespace

const KindRules kWarningRules = {
    {"io.k8s.api.core.v1.Pod", warn_for_pod},
    {"io.k8s.api.core.v1.PodTemplate", warn_for_pod_template},
    {"io.k8s.api.core.v1.PersistentVolume", warn_for_volume},
    {"io.k8s.api.core.v1.Node", warn_for_node},
    {"io.k8s.api.core.v1.Secret", warn_for_secret},
    {"io.k8s.api.core.v1.ReplicationController", warn_for_workload<corev1::ReplicationController>},
    {"io.k8s.api.apps.v1.Deployment", warn_for_workload<appsv1::Deployment>},
    {"io.k8s.api.apps.v1.ReplicaSet", warn_for_workload<appsv1::ReplicaSet>},
    {"io.k8s.api.apps.v1.StatefulSet", warn_for_workload<appsv1::StatefulSet>},
    {"io.k8s.api.apps.v1.DaemonSet", warn_for_workload<appsv1::DaemonSet>},
    {"io.k8s.api.batch.v1.Job", warn_for_workload<batchv1::Job>},
    {"io.k8s.api.batch.v1.CronJob", warn_for_cron_job},
    {"io.k8s.api.core.v1.PersistentVolumeClaim", warn_for_claim},
    {"io.k8s.api.core.v1.Service", warn_for_service},
    {"io.k8s.api.networking.v1.Ingress", warn_for_ingress},
};

}  // namespace skiff::api
