// Small validating admission plugins: DenyServiceExternalIPs, PersistentVolumeClaimResize,
// PodResizeValidator, and LimitRanger's check of a resized pod or claim.

#include "admission/steps.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/api/volume_match.hpp"

namespace skiff::registry::admission {
namespace {

namespace corev1 = api::corev1;
namespace storagev1 = api::storagev1;

using api::Quantity;

Quantity amount(const api::ResourceList& amounts, std::string_view name) {
  const auto at = amounts.find(name);
  return at == amounts.end() ? Quantity() : at->second;
}

// externalIPs let anyone who can create a Service intercept traffic (CVE-2020-8554).
Result<void> deny_new_external_ips(const Call& call, const Value& doc, const Value* old) {
  const auto known = api::view_or_null<corev1::Service>(old).spec().external_ips();
  for (const auto& ip : corev1::Service(doc).spec().external_ips()) {
    if (known.contains(ip)) continue;
    return forbid(call, doc, "Use of external IPs is denied by admission control");
  }
  return {};
}

Result<void> check_claim_expandable(const Call& call, const Value& doc, const Value& old) {
  const auto size = [](const Value& claim) {
    return amount(
        api::amounts_of(corev1::PersistentVolumeClaim(claim).spec().resources().requests().json()),
        "storage");
  };
  if (!(size(doc) > size(old))) return {};
  if (corev1::PersistentVolumeClaim(old).status().phase() != "Bound") {
    return forbid(call, doc, "Only bound persistent volume claims can be expanded");
  }
  const std::string name = api::storage_class_of(corev1::PersistentVolumeClaim(doc));
  const ItemPtr item =
      name.empty() || name != api::storage_class_of(corev1::PersistentVolumeClaim(old))
          ? nullptr
          : call.core.find("storage.k8s.io", "storageclasses", "", name);
  if (item && storagev1::StorageClass(object_of(item)->root()).allow_volume_expansion()) return {};
  return forbid(call, doc,
                "only dynamically provisioned pvc can be resized and the storageclass that "
                "provisions the pvc must support resize");
}

Error reject_resize(const Call& call, const Value& pod, const std::string& reason,
                    std::string_view cause) {
  Error error = forbid(call, pod, reason);
  auto details = std::make_shared<ErrorDetails>(*error.details);
  details->causes.push_back({std::string(cause), "", ""});
  error.details = std::move(details);
  return error;
}

// Rejects a resize that can never fit the node, instead of leaving it Infeasible.
Result<void> check_resize_fits_node(const Call& call, const Value& pod, const Value& old) {
  const auto& name = corev1::Pod(pod).spec().node_name();
  if (name.empty() || api::object_meta(pod).generation() == api::object_meta(old).generation())
    return {};
  const ItemPtr item = call.core.find("", "nodes", "", name);
  if (!item) return forbid(call, pod, "node \"" + name + "\" not found");
  const ObjectPtr node = object_of(item);
  const std::string_view os = api::object_meta(node->root()).labels()["kubernetes.io/os"];
  if (!os.empty() && os != "linux") {
    return reject_resize(call, pod,
                         "pod resize is only supported on linux nodes, node \"" + name +
                             "\" is \"" + std::string(os) + '"',
                         "UnsupportedPlatform");
  }
  const api::ResourceList wanted = api::pod_requests(pod);
  const api::ResourceList allocatable =
      api::amounts_of(corev1::Node(node->root()).status().allocatable().json());
  std::string missing;
  const auto compare = [&](std::string_view resource, bool milli) {
    const Quantity requested = amount(wanted, resource);
    const Quantity available = amount(allocatable, resource);
    if (!(requested > available)) return;
    const auto number = [&](const Quantity& q) {
      return fmt::to_string(milli ? q.milli_value() : q.value());
    };
    missing += (missing.empty() ? "" : "; ") + std::string(resource) +
               ", requested: " + number(requested) + ", allocatable: " + number(available);
  };
  compare("cpu", true);
  compare("memory", false);
  if (missing.empty()) return {};
  return reject_resize(call, pod, "node didn't have enough allocatable resources: " + missing,
                       "NodeCapacity");
}

}  // namespace

Result<void> check_resized_limits(Call& call, const AdmissionRequest& request) {
  if (!request.object || !request.old) return {};
  const bool claim_changes =
      call.resource.is("", "persistentvolumeclaims") &&
      corev1::PersistentVolumeClaim(*request.object).spec().resources().json() !=
          corev1::PersistentVolumeClaim(*request.old).spec().resources().json();
  if (call.target.subresource != "resize" && !claim_changes) return {};
  return check_limit_ranges(call, *request.object);
}

Result<void> check_pod_resize(Call& call, const AdmissionRequest& request) {
  if (!request.object || !request.old || call.target.subresource != "resize") return {};
  return check_resize_fits_node(call, *request.object, *request.old);
}

Result<void> check_claim_resize(Call& call, const AdmissionRequest& request) {
  if (!request.object || !request.old || !call.target.subresource.empty()) return {};
  return check_claim_expandable(call, *request.object, *request.old);
}

Result<void> check_external_ips(Call& call, const AdmissionRequest& request) {
  if (!request.object || !call.target.subresource.empty()) return {};
  return deny_new_external_ips(call, *request.object, request.old);
}

}  // namespace skiff::registry::admission
