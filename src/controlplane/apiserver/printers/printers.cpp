#include "printers/printers.hpp"

#include "skiff/api/age.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

struct Row {
  std::string_view kind;
  Printer* printer;
};

constexpr Row kPrinters[] = {
    {"Pod", print::pod},
    {"PodTemplate", print::pod_template},
    {"PodDisruptionBudget", print::disruption_budget},
    {"ReplicationController", print::replication_controller},
    {"ReplicaSet", print::replica_set},
    {"DaemonSet", print::daemon_set},
    {"Job", print::job},
    {"CronJob", print::cron_job},
    {"Service", print::service},
    {"Ingress", print::ingress},
    {"IngressClass", print::ingress_class},
    {"StatefulSet", print::stateful_set},
    {"Endpoints", print::endpoints},
    {"Node", print::node},
    {"Event", print::event},
    {"Namespace", print::namespace_},
    {"Secret", print::secret},
    {"ServiceAccount", print::name_and_age},
    {"PersistentVolume", print::volume},
    {"PersistentVolumeClaim", print::claim},
    {"ComponentStatus", print::component_status},
    {"Deployment", print::deployment},
    {"HorizontalPodAutoscaler", print::autoscaler},
    {"ConfigMap", print::config_map},
    {"NetworkPolicy", print::network_policy},
    {"RoleBinding", print::role_binding},
    {"ClusterRoleBinding", print::role_binding},
    {"CertificateSigningRequest", print::signing_request},
    {"ClusterTrustBundle", print::trust_bundle},
    {"PodCertificateRequest", print::pod_certificate_request},
    {"DeviceTaintRule", print::device_taint_rule},
    {"StorageVersionMigration", print::storage_migration},
    {"Lease", print::lease},
    {"StorageClass", print::storage_class},
    {"VolumeAttributesClass", print::volume_attributes_class},
    {"ControllerRevision", print::controller_revision},
    {"ResourceQuota", print::resource_quota},
    {"PriorityClass", print::priority_class},
    {"RuntimeClass", print::runtime_class},
    {"VolumeAttachment", print::volume_attachment},
    {"EndpointSlice", print::endpoint_slice},
    {"CSINode", print::csi_node},
    {"CSIDriver", print::csi_driver},
    {"CSIStorageCapacity", print::csi_capacity},
    {"MutatingWebhookConfiguration", print::webhooks},
    {"ValidatingWebhookConfiguration", print::webhooks},
    {"MutatingAdmissionPolicy", print::admission_policy},
    {"MutatingAdmissionPolicyBinding", print::admission_policy_binding},
    {"ValidatingAdmissionPolicy", print::admission_policy},
    {"ValidatingAdmissionPolicyBinding", print::admission_policy_binding},
    {"APIService", print::api_service},
    {"FlowSchema", print::flow_schema},
    {"PriorityLevelConfiguration", print::priority_level},
    {"DeviceClass", print::name_and_age},
    {"ResourceClaim", print::resource_claim},
    {"ResourceClaimTemplate", print::name_and_age},
    {"ResourceSlice", print::resource_slice},
    {"ServiceCIDR", print::service_cidr},
    {"IPAddress", print::ip_address},
    {"Scale", print::scale},
};

}  // namespace

api::ResourcePtr scale_resource() {
  static constexpr api::Column kColumns[] = {
      {"Name", "string", "name", "Name must be unique within a namespace.", 0},
      {"Desired", "integer", "", "Desired number of replicas.", 0},
      {"Available", "integer", "", "Current number of replicas.", 0},
      {"Age", "string", "", "How long ago the object was created.", 0},
  };
  static const api::Resource scale = [] {
    api::Resource r;
    r.kind = "Scale";
    r.columns = kColumns;
    return r;
  }();
  return &scale;
}

std::span<const api::Column> columns_of(const api::Resource& resource) {
  static const api::Column plain[] = {
      {"Name", "string", "name", "Name must be unique within a namespace.", 0},
      {"Created At", "date", "", "When the object was created.", 0},
  };
  static const api::Column hooks[] = {
      {"Name", "string", "name", "Name must be unique within a namespace.", 0},
      {"Webhooks", "integer", "", "How many webhooks are configured.", 0},
      {"Age", "string", "", "How long ago the object was created.", 0},
  };
  if (!resource.columns.empty()) return resource.columns;
  if (resource.kind.ends_with("WebhookConfiguration")) return hooks;
  return plain;
}

std::function<Printer> printer_of(const api::Resource& resource) {
  if (resource.custom) return print::custom(resource);
  for (const Row& row : kPrinters) {
    if (row.kind == resource.kind) return row.printer;
  }
  return print::plain;
}

namespace print {

const api::String& name(const Value& object) { return api::object_meta(object).name(); }

Cells plain(const Value& o, WallTime) {
  return row(name(o), api::object_meta(o).creation_timestamp());
}

std::string age(const Value& object, WallTime now) {
  return api::age_of(api::object_meta(object).creation_timestamp(), now);
}

std::string text_or(std::string_view text, std::string_view fallback) {
  return std::string(text.empty() ? fallback : text);
}

std::string labels(api::MapView<std::string> map) {
  std::vector<std::string> parts;
  for (const auto [key, value] : map) parts.push_back(std::string(key) + "=" + value);
  std::sort(parts.begin(), parts.end());
  return or_none(join(parts, ","));
}

std::string label_selector(api::metav1::LabelSelector selector) {
  const auto parsed = api::LabelSelector::from(selector.json());
  if (!parsed) return "<error>";
  return or_none(parsed->to_string());
}

}  // namespace print
}  // namespace skiff::apiserver
