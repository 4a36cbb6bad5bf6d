// Table cells for cluster administration kinds.
#include <map>
#include <set>

#include "printers/printers.hpp"
#include "skiff/api/age.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/admissionregistration.hpp"
#include "skiff/api/views/apiregistration.hpp"
#include "skiff/api/views/certificates.hpp"
#include "skiff/api/views/coordination.hpp"
#include "skiff/api/views/events.hpp"
#include "skiff/api/views/flowcontrol.hpp"
#include "skiff/api/views/node.hpp"
#include "skiff/api/views/rbac.hpp"
#include "skiff/api/views/resource.hpp"
#include "skiff/api/views/scheduling.hpp"
#include "skiff/api/views/storagemigration.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver::print {
namespace {

namespace admissionregistrationv1 = api::admissionregistrationv1;

std::string node_status(corev1::Node node) {
  std::string status = "Unknown";
  if (api::find_condition(node.status(), "Ready").is_set())
    status = api::is_ready(node) ? "Ready" : "NotReady";
  if (node.spec().unschedulable()) status += ",SchedulingDisabled";
  return status;
}

std::string node_roles(corev1::Node node) {
  constexpr std::string_view kPrefix = "node-role.kubernetes.io/";
  std::set<std::string> roles;
  for (const auto [key, value] : node.labels()) {
    if (key.starts_with(kPrefix) && key.size() > kPrefix.size())
      roles.emplace(key.substr(kPrefix.size()));
    if (key == "kubernetes.io/role" && !value.empty()) roles.insert(value);
  }
  return or_none(join(std::vector(roles.begin(), roles.end()), ","));
}

std::string node_address(corev1::Node node, std::string_view type) {
  return or_none(
      node.status().addresses().find_if([&](auto a) { return a.type() == type; }).address());
}

template <class T>
T first_set(T one, T other) {
  return one.is_set() ? one : other;
}

std::string quota_usage(corev1::ResourceQuotaStatus status, bool limits) {
  std::map<std::string_view, std::string> sorted;
  for (const auto [resource, hard] : status.hard()) {
    if (resource.starts_with("limits.") != limits) continue;
    sorted[resource] = text_or(status.used()[resource].as_string(), "0") + "/" + hard.as_string();
  }
  std::vector<std::string> parts;
  for (const auto& [resource, usage] : sorted)
    parts.push_back(fmt::format("{}: {}", resource, usage));
  return join(parts, ", ");
}

std::string csr_condition(api::certificatesv1::CertificateSigningRequestStatus status) {
  const auto has = [&](std::string_view type) {
    return api::find_condition(status, type).is_set();
  };
  std::string out = has("Denied") ? "Denied" : has("Approved") ? "Approved" : "Pending";
  if (has("Failed")) out += ",Failed";
  if (!status.certificate().empty()) out += ",Issued";
  return out;
}

Cells node(const Value& o, WallTime now) {
  const corev1::Node node(o);
  const auto info = node.status().node_info();
  std::string kernel = text_or(info.kernel_version(), kUnknown);
  if (!info.architecture().empty()) kernel += " (" + info.architecture() + ")";
  return row(name(o), node_status(node), node_roles(node), age(o, now), info.kubelet_version(),
             node_address(node, "InternalIP"), node_address(node, "ExternalIP"),
             text_or(info.os_image(), kUnknown), std::move(kernel),
             text_or(info.container_runtime_version(), kUnknown));
}

// `o` is of either group, so only one view has each field whose name differs.
Cells event(const Value& o, WallTime now) {
  const corev1::Event core(o);
  const api::eventsv1::Event newer(o);
  const auto object = first_set(core.involved_object(), newer.regarding());
  std::string target = lower(object.kind());
  if (!object.name().empty()) target += "/" + object.name();

  const auto source = first_set(core.source(), newer.deprecated_source());
  std::string from = text_or(source.component(),
                             text_or(core.reporting_component(), newer.reporting_controller()));
  const std::string host = text_or(source.host(), core.reporting_instance());
  if (!host.empty()) from += ", " + host;

  const std::string first = text_or(
      text_or(core.first_timestamp(), newer.deprecated_first_timestamp()), core.event_time());
  std::string last =
      text_or(text_or(core.last_timestamp(), newer.deprecated_last_timestamp()), first);
  std::int64_t count = std::max(core.count(), newer.deprecated_count());
  if (core.has_series()) {
    last = core.series().last_observed_time();
    count = core.series().count();
  }
  return row(api::age_of(last, now), core.type(), core.reason(), std::move(target),
             object.field_path(), std::move(from), trim(text_or(core.message(), newer.note())),
             api::age_of(first, now), std::max<std::int64_t>(count, 1), name(o));
}

Cells namespace_(const Value& o, WallTime now) {
  return row(name(o), corev1::Namespace(o).status().phase(), age(o, now));
}

Cells secret(const Value& o, WallTime now) {
  const corev1::Secret secret(o);
  return row(name(o), secret.type(), secret.data().size(), age(o, now));
}

Cells config_map(const Value& o, WallTime now) {
  const corev1::ConfigMap map(o);
  return row(name(o), map.data().size() + map.binary_data().size(), age(o, now));
}

Cells name_and_age(const Value& o, WallTime now) { return row(name(o), age(o, now)); }

Cells resource_quota(const Value& o, WallTime now) {
  const auto status = corev1::ResourceQuota(o).status();
  return row(name(o), quota_usage(status, false), quota_usage(status, true), age(o, now));
}

Cells component_status(const Value& o, WallTime) {
  const auto healthy = api::find_condition(corev1::ComponentStatus(o), "Healthy");
  const char* status = !healthy.is_set()            ? "Unknown"
                       : healthy.status() == "True" ? "Healthy"
                                                    : "Unhealthy";
  return row(name(o), status, healthy.message(), healthy.error());
}

Cells lease(const Value& o, WallTime now) {
  return row(name(o), api::coordinationv1::Lease(o).spec().holder_identity(), age(o, now));
}

Cells priority_class(const Value& o, WallTime now) {
  const api::schedulingv1::PriorityClass priority(o);
  return row(name(o), priority.value(), priority.global_default(), age(o, now),
             priority.preemption_policy().str());
}

Cells runtime_class(const Value& o, WallTime now) {
  return row(name(o), api::nodev1::RuntimeClass(o).handler(), age(o, now));
}

// Also for a ClusterRoleBinding, which has the same fields.
Cells role_binding(const Value& o, WallTime now) {
  const api::rbacv1::RoleBinding binding(o);
  std::vector<std::string> users, groups, accounts;
  for (const auto s : binding.subjects()) {
    if (s.kind() == "User") users.push_back(s.name());
    if (s.kind() == "Group") groups.push_back(s.name());
    if (s.kind() == "ServiceAccount") accounts.push_back(s.namespace_() + "/" + s.name());
  }
  return row(name(o), binding.role_ref().kind() + "/" + binding.role_ref().name(), age(o, now),
             join(users, ", "), join(groups, ", "), join(accounts, ", "));
}

Cells signing_request(const Value& o, WallTime now) {
  const api::certificatesv1::CertificateSigningRequest request(o);
  const auto spec = request.spec();
  const std::string duration =
      spec.has_expiration_seconds()
          ? api::human_duration(std::chrono::seconds(spec.expiration_seconds()))
          : "";
  return row(name(o), age(o, now), or_none(spec.signer_name()), spec.username(), or_none(duration),
             csr_condition(request.status()));
}

Cells trust_bundle(const Value& o, WallTime) {
  return row(name(o), or_none(api::certificatesv1::ClusterTrustBundle(o).spec().signer_name()));
}

Cells pod_certificate_request(const Value& o, WallTime) {
  const api::certificatesv1::PodCertificateRequest request(o);
  const auto spec = request.spec();
  return row(name(o), spec.pod_name(), spec.service_account_name(), spec.node_name(),
             spec.signer_name(), text_or(request.status().conditions()[0].type(), "Pending"),
             labels(spec.unverified_user_annotations()));
}

Cells device_taint_rule(const Value& o, WallTime now) {
  const auto taint = api::resourcev1::DeviceTaintRule(o).spec().taint();
  const auto added = parse_time(taint.time_added());
  return row(name(o), taint.key(), taint.value(), taint.effect().str(),
             added ? api::human_duration(now - *added) : std::string(kUnknown), age(o, now));
}

Cells storage_migration(const Value& o, WallTime) {
  const api::storagemigrationv1::StorageVersionMigration migration(o);
  const auto resource = migration.spec().resource();
  std::string state = "Unknown";
  for (const char* type : {"Running", "Succeeded", "Failed"}) {
    if (api::has_true_condition(migration.status(), type)) state = type;
  }
  return row(name(o),
             resource.resource() + (resource.group().empty() ? "" : "." + resource.group()), state);
}

// This and the next two are also for the mutating kinds.
Cells webhooks(const Value& o, WallTime now) {
  return row(name(o), admissionregistrationv1::ValidatingWebhookConfiguration(o).webhooks().size(),
             age(o, now));
}

Cells admission_policy(const Value& o, WallTime now) {
  const auto spec = admissionregistrationv1::ValidatingAdmissionPolicy(o).spec();
  const auto mutations = admissionregistrationv1::MutatingAdmissionPolicy(o).spec().mutations();
  const auto kind = spec.param_kind();
  return row(name(o), spec.validations().size() + mutations.size(),
             kind.is_set() ? kind.api_version() + "/" + kind.kind() : std::string(kUnset),
             age(o, now));
}

Cells admission_policy_binding(const Value& o, WallTime now) {
  const auto spec = admissionregistrationv1::ValidatingAdmissionPolicyBinding(o).spec();
  const auto ref = spec.param_ref();
  std::string parameter(kUnset);
  if (!ref.name().empty()) {
    parameter = text_or(ref.namespace_(), "*") + "/" + ref.name();
  } else if (ref.has_selector()) {
    parameter = label_selector(ref.selector());
  }
  return row(name(o), spec.policy_name(), std::move(parameter), age(o, now));
}

Cells api_service(const Value& o, WallTime now) {
  const api::apiregistrationv1::APIService registration(o);
  const auto service = registration.spec().service();
  const auto condition = api::find_condition(registration.status(), "Available");
  std::string available = condition.is_set() ? condition.status() : "Unknown";
  if (available != "True" && !condition.reason().empty())
    available += " (" + condition.reason() + ")";
  return row(name(o), service.is_set() ? service.namespace_() + "/" + service.name() : "Local",
             std::move(available), age(o, now));
}

Cells flow_schema(const Value& o, WallTime now) {
  const api::flowcontrolv1::FlowSchema schema(o);
  const auto spec = schema.spec();
  return row(name(o), spec.priority_level_configuration().name(), spec.matching_precedence(),
             or_none(spec.distinguisher_method().type().str()), age(o, now),
             text_or(api::find_condition(schema.status(), "Dangling").status(), "?"));
}

Cells priority_level(const Value& o, WallTime now) {
  const auto spec = api::flowcontrolv1::PriorityLevelConfiguration(o).spec();
  const auto queuing = spec.limited().limit_response().queuing();
  const auto if_queued = [&](std::int64_t n) { return queuing.is_set() ? Value(n) : Value(kNone); };
  return row(name(o), spec.type().str(),
             spec.has_limited() ? Value(spec.limited().nominal_concurrency_shares()) : Value(kNone),
             if_queued(queuing.queues()), if_queued(queuing.hand_size()),
             if_queued(queuing.queue_length_limit()), age(o, now));
}

}  // namespace

constexpr KindPrinters kClusterKinds = {
    {"Node", node},
    {"Event", event},
    {"Namespace", namespace_},
    {"Secret", secret},
    {"ServiceAccount", name_and_age},
    {"ComponentStatus", component_status},
    {"ConfigMap", config_map},
    {"RoleBinding", role_binding},
    {"ClusterRoleBinding", role_binding},
    {"CertificateSigningRequest", signing_request},
    {"ClusterTrustBundle", trust_bundle},
    {"PodCertificateRequest", pod_certificate_request},
    {"DeviceTaintRule", device_taint_rule},
    {"StorageVersionMigration", storage_migration},
    {"Lease", lease},
    {"ResourceQuota", resource_quota},
    {"PriorityClass", priority_class},
    {"RuntimeClass", runtime_class},
    {"MutatingWebhookConfiguration", webhooks},
    {"ValidatingWebhookConfiguration", webhooks},
    {"MutatingAdmissionPolicy", admission_policy},
    {"MutatingAdmissionPolicyBinding", admission_policy_binding},
    {"ValidatingAdmissionPolicy", admission_policy},
    {"ValidatingAdmissionPolicyBinding", admission_policy_binding},
    {"APIService", api_service},
    {"FlowSchema", flow_schema},
    {"PriorityLevelConfiguration", priority_level},
    {"DeviceClass", name_and_age},
    {"ResourceClaimTemplate", name_and_age},
};

}  // namespace skiff::apiserver::print
