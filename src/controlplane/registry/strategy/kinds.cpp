// Strategies for kinds that need only a few hooks.
#include "core/errors.hpp"
#include "skiff/api/editors/apiregistration.hpp"
#include "skiff/api/editors/certificates.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/feature_gates.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::kinds {
namespace {

namespace corev1 = api::corev1;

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
void normalize_data_source(Call& call, api::Editor<corev1::PersistentVolumeClaimSpec> spec) {
  const corev1::PersistentVolumeClaimSpec given = spec.view();
  if (!given.data_source_ref().namespace_().empty() &&
      !api::feature_enabled("CrossNamespaceVolumeDataSource")) {
    call.warn("spec.dataSourceRef was dropped: sources in other namespaces are not supported");
    spec.clear_data_source_ref();
  }
  if (const auto source_ref = given.data_source_ref(); source_ref.is_set()) {
    if (!given.has_data_source() && source_ref.namespace_().empty()) {
      spec.set_data_source(corev1::TypedLocalObjectReference(source_ref.json()));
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

}  // namespace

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

Result<void> pv_create(Call& call, Value& doc) {
  api::edit<corev1::PersistentVolume>(doc).status().set_last_phase_transition_time(call.core.now());
  return {};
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

void pvc_before_admission(Call& call, Value& doc, const Value* old) {
  using Claim = corev1::PersistentVolumeClaim;
  if (old && Claim(doc).spec() == Claim(*old).spec()) return;
  normalize_data_source(call, api::edit<Claim>(doc).spec());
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
  for (const auto condition : status.conditions().items()) {
    if (condition.view().last_update_time().empty()) condition.set_last_update_time(now);
    if (condition.view().last_transition_time().empty()) condition.set_last_transition_time(now);
  }
}

void deployment_status(Call&, Value& doc, const Value& old) {
  edit_metadata(doc).set_labels(if_set(api::object_meta(old).labels()));
}

Result<void> check_priority_class_delete(Call& call, const Value& doc) {
  const auto& name = api::object_meta(doc).name();
  if (name != "system-node-critical" && name != "system-cluster-critical") return {};
  return errors::forbidden(call.resource, name,
                           "this is a system priority class and cannot be deleted");
}

}  // namespace skiff::registry::kinds
