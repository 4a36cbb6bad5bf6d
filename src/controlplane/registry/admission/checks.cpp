// Small validating admission plugins: DenyServiceExternalIPs, PersistentVolumeClaimResize,
// NodeDeclaredFeatureValidator and PodResizeValidator.

#include "admission/steps.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/api/volume_match.hpp"
#include "skiff/lib/base/text.hpp"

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

bool same_amounts(corev1::ResourceRequirements a, corev1::ResourceRequirements b) {
  return api::amounts_of(a.requests().json()) == api::amounts_of(b.requests().json()) &&
         api::amounts_of(a.limits().json()) == api::amounts_of(b.limits().json());
}

// The features that a node must declare for this change of one of its pods (KEP-5328).
std::vector<std::string> required_features(corev1::PodSpec spec, corev1::PodSpec old) {
  std::vector<std::string> out;
  if (!same_amounts(spec.resources(), old.resources()))
    out.emplace_back("InPlacePodLevelResourcesVerticalScaling");
  for (std::size_t i = 0; i < old.init_containers().size(); ++i) {
    const auto before = old.init_containers()[i];
    if (before.restart_policy() == corev1::ContainerRestartPolicy::kAlways ||
        same_amounts(before.resources(), spec.init_containers()[i].resources()))
      continue;
    out.emplace_back("InPlacePodVerticalScalingInitContainers");
    break;
  }
  return out;
}

}  // namespace

Result<void> check_declared_features(Call& call, const AdmissionRequest& request) {
  if (call.target.subresource != "resize" || !api::feature_enabled("NodeDeclaredFeatures"))
    return {};
  const Value& pod = *request.object;
  const auto spec = corev1::Pod(pod).spec();
  const auto& name = spec.node_name();
  std::vector<std::string> missing = required_features(spec, corev1::Pod(*request.old).spec());
  if (name.empty() || missing.empty()) return {};
  const ItemPtr item = call.core.find("", "nodes", "", name);
  if (!item) return forbid(call, pod, "node \"" + name + "\" not found");
  const api::Ptr<corev1::Node> node(object_of(item));
  std::erase_if(missing, [&](const std::string& feature) {
    return node->status().declared_features().contains(feature);
  });
  if (missing.empty()) return {};
  return forbid(call, pod,
                "pod update requires features " + join(missing, ", ") +
                    " which are not available on node \"" + name + '"');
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
