// API warnings (KEP-1693) for input that is valid but probably a mistake. kubectl prints them.
#include <fmt/format.h>

#include "skiff/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void of_pod(const Subject& s) {
  if (!s.old) warn_about_pod(s.errors, "", corev1::PodTemplateSpec(s.doc));
}

void of_pod_template(const Subject& s) {
  if (s.doc["template"] != s.before()["template"])
    warn_about_pod(s.errors, "template", corev1::PodTemplate(s.doc).template_());
}

void of_workload(const Subject& s) {
  const Value& spec = s.doc["spec"];
  if (spec == s.before()["spec"]) return;
  if (spec.has("jobTemplate"))
    return warn_about_pod(s.errors, "spec.jobTemplate.spec.template",
                          corev1::PodTemplateSpec(spec["jobTemplate"]["spec"]["template"]));
  warn_about_pod(s.errors, "spec.template", corev1::PodTemplateSpec(spec["template"]));
}

void warn_about_annotation(const Subject& s, std::string_view name, std::string_view instead) {
  if (!object_meta(s.doc).annotations().contains(name)) return;
  s.errors.warn(
      fmt::format(R"(metadata.annotations[{}]: deprecated; use "{}" instead)", name, instead));
}

void of_claim(const Subject& s) {
  warn_about_annotation(s, "volume.beta.kubernetes.io/storage-class", "storageClassName");
  warn_about_fractions(s.errors, "spec", s.doc["spec"]["resources"]);
}

void of_volume(const Subject& s) {
  const corev1::PersistentVolumeSpec spec = corev1::PersistentVolume(s.doc).spec();
  warn_about_annotation(s, "volume.beta.kubernetes.io/storage-class", "storageClassName");
  warn_about_annotation(s, "volume.beta.kubernetes.io/mount-options", "mountOptions");
  if (spec.persistent_volume_reclaim_policy() == corev1::PersistentVolumeReclaimPolicy::kRecycle)
    s.errors.warn("spec.persistentVolumeReclaimPolicy: Recycle is deprecated; use a StorageClass");
  warn_about_node_terms(s.errors, "spec.nodeAffinity.required", spec.node_affinity().required());
  warn_about_volume_source(s.errors, "spec", spec.json());
}

void of_node(const Subject& s) {
  if (!corev1::Node(s.doc).spec().external_id().empty())
    s.errors.warn("spec.externalID: deprecated and unused");
}

void of_secret(const Subject& s) {
  const corev1::Secret secret(s.doc);
  if (secret.type() != "kubernetes.io/tls") return;
  for (const auto& [name, block] :
       {std::pair("tls.crt", "CERTIFICATE-----"), std::pair("tls.key", "PRIVATE KEY-----")}) {
    const auto text = base64_decode(secret.data()[name]);
    if (!text || text->find(block) == std::string::npos)
      return s.errors.warn(fmt::format("data[{}]: has no PEM data of the expected type", name));
  }
}

void of_service(const Subject& s) {
  const Value& spec = s.doc["spec"];
  if (spec.has("externalName") && spec["type"].as_string() != "ExternalName")
    s.errors.warn(R"(spec.externalName is ignored when spec.type is not "ExternalName")");
  warn_about_annotation(s, "service.kubernetes.io/topology-aware-hints",
                        "service.kubernetes.io/topology-mode");
  if (spec["trafficDistribution"].as_string() == "PreferClose")
    s.errors.warn(R"(spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone")");
  if (spec.has("externalIPs") && spec["type"].as_string() == "ExternalName")
    s.errors.warn(R"(spec.externalIPs is ignored when spec.type is "ExternalName")");
  else if (spec.has("externalIPs") && spec["clusterIP"].as_string() != "None")
    s.errors.warn("spec.externalIPs is deprecated since v1.36");
  if (spec["clusterIP"].as_string() != "None") return;
  for (const char* field : {"loadBalancerIP", "externalIPs"})
    if (spec.has(field)) s.errors.warn(child("spec", field) + " is ignored for headless services");
  if (spec["sessionAffinity"].as_string() == "ClientIP")
    s.errors.warn("spec.SessionAffinity is ignored for headless services");
}

void of_ingress(const Subject& s) {
  if (s.old || s.doc["spec"].has("ingressClassName") ||
      !s.doc["metadata"]["annotations"].has("kubernetes.io/ingress.class"))
    return;
  s.errors.warn(R"(annotation "kubernetes.io/ingress.class" is deprecated, )"
                R"(please use 'spec.ingressClassName' instead)");
}

constexpr KindRule kWarningsRules[] = {
    {"io.k8s.api.core.v1.Pod", of_pod},
    {"io.k8s.api.core.v1.PodTemplate", of_pod_template},
    {"io.k8s.api.core.v1.PersistentVolume", of_volume},
    {"io.k8s.api.core.v1.Node", of_node},
    {"io.k8s.api.core.v1.Secret", of_secret},
    {"io.k8s.api.core.v1.ReplicationController", of_workload},
    {"io.k8s.api.apps.v1.Deployment", of_workload},
    {"io.k8s.api.apps.v1.ReplicaSet", of_workload},
    {"io.k8s.api.apps.v1.StatefulSet", of_workload},
    {"io.k8s.api.apps.v1.DaemonSet", of_workload},
    {"io.k8s.api.batch.v1.Job", of_workload},
    {"io.k8s.api.batch.v1.CronJob", of_workload},
    {"io.k8s.api.core.v1.PersistentVolumeClaim", of_claim},
    {"io.k8s.api.core.v1.Service", of_service},
    {"io.k8s.api.networking.v1.Ingress", of_ingress},
};

}  // namespace

std::span<const KindRule> warning_rules() { return kWarningsRules; }

}  // namespace skiff::api
