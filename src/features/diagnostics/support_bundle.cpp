#include "support_bundle.hpp"

#include <algorithm>
#include <map>

#include "skiff/lib/base/text.hpp"

namespace skiff::diagnostics {
namespace {

using api::Value;

// The fields that identify or classify something, by type. Add none in which a user may put a
// credential: no argument, option, parameter, header, URL or part of one.
const std::map<std::string_view, std::string_view>& listed_fields() {
  static const std::map<std::string_view, std::string_view> fields = {
      {"APIServiceSpec", "group version"},
      {"CSIPersistentVolumeSource", "driver fsType"},
      {"CSIVolumeSource", "driver fsType"},
      {"Capabilities", "add drop"},
      {"ConfigMapEnvSource", "name"},
      {"ConfigMapKeySelector", "name key"},
      {"ConfigMapProjection", "name"},
      {"ConfigMapVolumeSource", "name"},
      {"Container", "name image"},
      {"ContainerImage", "names"},
      {"ContainerPort", "name hostIP"},
      {"ContainerStateTerminated", "reason containerID"},
      {"ContainerStateWaiting", "reason"},
      {"ContainerStatus", "name image imageID containerID"},
      {"EmptyDirVolumeSource", "medium"},
      {"EnvVar", "name"},
      {"EphemeralContainer", "name image targetContainerName"},
      {"Event", "reason type action reportingComponent reportingInstance"},
      {"EventSource", "component host"},
      {"HTTPGetAction", "port"},
      {"HTTPHeader", "name"},
      {"HostIP", "ip"},
      {"HostPathVolumeSource", "path"},
      {"IPBlock", "cidr except"},
      {"ImageVolumeSource", "reference"},
      {"IngressLoadBalancerIngress", "ip hostname"},
      {"IngressRule", "host"},
      {"IngressServiceBackend", "name"},
      {"IngressSpec", "ingressClassName"},
      {"IngressTLS", "hosts secretName"},
      {"JobStatus", "completedIndexes failedIndexes"},
      {"KeyToPath", "key"},
      {"LabelSelector", "matchLabels"},
      {"LabelSelectorRequirement", "key operator values"},
      {"LeaseSpec", "holderIdentity"},
      {"ListMeta", "resourceVersion"},
      {"LoadBalancerIngress", "ip hostname"},
      {"LocalObjectReference", "name"},
      {"LocalVolumeSource", "path fsType"},
      {"NamespaceSpec", "finalizers"},
      {"NamespaceStatus", "phase"},
      {"NetworkPolicyPort", "port"},
      {"NodeAddress", "type address"},
      {"NodeSelectorRequirement", "key operator values"},
      {"NodeSpec", "podCIDR podCIDRs"},
      {"NodeSystemInfo",
       "bootID kernelVersion osImage containerRuntimeVersion kubeletVersion operatingSystem "
       "architecture"},
      {"ObjectFieldSelector", "fieldPath"},
      {"ObjectMeta", "name generateName namespace uid resourceVersion labels finalizers"},
      {"ObjectReference", "kind namespace name uid resourceVersion fieldPath"},
      {"OwnerReference", "kind name uid"},
      {"PersistentVolumeClaimSpec", "volumeName storageClassName"},
      {"PersistentVolumeClaimStatus", "phase"},
      {"PersistentVolumeClaimVolumeSource", "claimName"},
      {"PersistentVolumeSpec", "storageClassName"},
      {"PersistentVolumeStatus", "phase reason"},
      {"PodAffinityTerm", "namespaces topologyKey"},
      {"PodIP", "ip"},
      {"PodReadinessGate", "conditionType"},
      {"PodResourceClaim", "name resourceClaimName resourceClaimTemplateName"},
      {"PodSchedulingGate", "name"},
      {"PodSpec",
       "nodeSelector serviceAccountName nodeName schedulerName priorityClassName runtimeClassName"},
      {"PodStatus", "phase reason nominatedNodeName hostIP podIP qosClass"},
      {"RollingUpdateDaemonSet", "maxUnavailable maxSurge"},
      {"RollingUpdateDeployment", "maxUnavailable maxSurge"},
      {"SecretEnvSource", "name"},
      {"SecretKeySelector", "name key"},
      {"SecretProjection", "name"},
      {"SecretReference", "name namespace"},
      {"SecretVolumeSource", "secretName"},
      {"ServiceBackendPort", "name"},
      {"ServicePort", "name targetPort"},
      {"ServiceReference", "namespace name"},
      {"ServiceSpec", "selector clusterIP clusterIPs externalIPs ipFamilies loadBalancerClass"},
      {"StatefulSetSpec", "serviceName podManagementPolicy"},
      {"StatefulSetStatus", "currentRevision updateRevision"},
      {"StatefulSetUpdateStrategy", "type"},
      {"Sysctl", "name"},
      {"TCPSocketAction", "port"},
      {"Taint", "key value"},
      {"Toleration", "key value"},
      {"TopologySpreadConstraint", "topologyKey"},
      {"Volume", "name"},
      {"VolumeDevice", "name"},
      {"VolumeMount", "name mountPath"},
      {"VolumeMountStatus", "name mountPath"}};
  return fields;
}

constexpr std::string_view kReportNames =
    "address architecture clusterVersions cluster-cidr cluster-dns cluster-domain compiler "
    "datastore disable emulationMajor emulationMinor gitCommit gitVersion major minor name "
    "platform pod-network pod-network-mtu role servedBy service-cidr service-node-port-range state "
    "version";

enum class Keep : std::uint8_t {
  nothing,
  name,         // unless it has a form that no name has
  public_text,  // see PublicText
  all,
};

bool is_listed(std::string_view list, std::string_view name) {
  return std::ranges::count(split(list, ' '), name) > 0;
}

// The API does not validate some listed fields, so an image can be "user:password@registry/app".
bool has_form_of_name(std::string_view text) {
  const std::size_t at = text.find('@');
  return text.find_first_of(" \t\r\n=?\"") == std::string_view::npos &&
         (at == std::string_view::npos || text.substr(at).starts_with("@sha256:"));
}

Keep what_to_keep(const api::Type& owner, const api::Field& field) {
  using enum api::Kind;
  const api::Kind kind = field.kind == list || field.kind == map ? field.element_kind : field.kind;
  if (kind == quantity || kind == time || kind == micro_time || kind == duration) return Keep::name;
  if (!field.enums.empty() || field.name == "kind" || field.name == "apiVersion") return Keep::name;
  const std::string_view type = owner.name.substr(owner.name.rfind('.') + 1);
  // A container writes its termination message itself.
  if (field.name == "message" && type != "ContainerStateTerminated") return Keep::public_text;
  if (type.ends_with("Condition") && is_listed("type status reason", field.name)) return Keep::name;
  const auto listed = listed_fields().find(type);
  if (listed == listed_fields().end() || !is_listed(listed->second, field.name)) {
    return Keep::nothing;
  }
  return field.name == "osImage" ? Keep::all : Keep::name;
}

Value harmless_scalar(const Value& value, Keep keep, PublicText& text) {
  if (value.is_array() || value.is_object()) return kOmitted;
  const std::string_view string = value.as_string();
  if (string.empty() || keep == Keep::all) return value;
  if (keep == Keep::public_text) return text.filter(string);
  if (keep == Keep::nothing || !has_form_of_name(string)) return kOmitted;
  text.add_name(string);
  return value;
}

Value harmless_field(const Value& value, const api::Type& owner, const api::Field& field,
                     PublicText& text) {
  if (field.kind == api::Kind::any) return kOmitted;
  const Keep keep = field.type != nullptr ? Keep::nothing : what_to_keep(owner, field);
  const auto element = [&](const Value& one) {
    if (field.type != nullptr && one.is_object()) return harmless_object(one, *field.type, text);
    return harmless_scalar(one, keep, text);
  };
  if (field.kind == api::Kind::list && value.is_array()) {
    Value out = Value::array();
    for (const Value& item : value.items()) out.push_back(element(item));
    return out;
  }
  // The keys of other maps are as free as their values.
  if (field.kind == api::Kind::map && (keep == Keep::name || field.name == "annotations")) {
    Value out = Value::object();
    for (const api::Member& entry : value.members()) {
      text.add_name(entry.name);
      out.set(entry.name, element(entry.value));
    }
    return out;
  }
  return field.kind == api::Kind::map ? Value(kOmitted) : element(value);
}

Value harmless_report_member(const Value& value, Keep keep, PublicText& text) {
  if (value.is_object()) return harmless_report(value, text);
  if (!value.is_array()) return harmless_scalar(value, keep, text);
  Value out = Value::array();
  for (const Value& item : value.items()) out.push_back(harmless_report_member(item, keep, text));
  return out;
}

}  // namespace

Value harmless_object(const Value& object, const api::Type& type, PublicText& text) {
  Value out = Value::object();
  for (const api::Field& field : type.fields) {
    const Value* value = object.find(field.name);
    if (value == nullptr || field.name == "managedFields") continue;
    out.set(field.name, harmless_field(*value, type, field, text));
  }
  return out;
}

Value harmless_report(const Value& report, PublicText& text) {
  Value out = Value::object();
  for (const api::Member& member : report.members()) {
    const Keep keep = is_listed(kReportNames, member.name) ? Keep::name : Keep::public_text;
    out.set(member.name, harmless_report_member(member.value, keep, text));
  }
  return out;
}

}  // namespace skiff::diagnostics
