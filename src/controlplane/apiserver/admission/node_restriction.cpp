// NodeRestriction admission: the limits on a node's writes that depend on the object's content.
#include <algorithm>

#include "admission/admission_review.hpp"
#include "authz/node_authorizer.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/helpers/pod_references.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/authentication.hpp"
#include "skiff/api/views/certificates.hpp"
#include "skiff/api/views/resource.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/api/wellknown/node_metadata.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

namespace authenticationv1 = api::authenticationv1;
namespace corev1 = api::corev1;
namespace resourcev1 = api::resourcev1;

using api::Value;
using registry::AdmissionRequest;

// `key` is "pods/NAMESPACE/NAME" or the like. Null if there is no such object.
template <class T>
api::Ptr<T> find_core_object(const store::Store& store, const std::string& key) {
  const auto item = store.get("/core/" + key);
  return api::Ptr<T>(item ? registry::object_of(*item) : nullptr);
}

// Labels under kubernetes.io and k8s.io affect scheduling, so a node may set only these on itself.
bool may_label(std::string_view name) {
  static constexpr std::string_view kNames[] = {"kubernetes.io/hostname",
                                                "kubernetes.io/os",
                                                "kubernetes.io/arch",
                                                "beta.kubernetes.io/os",
                                                "beta.kubernetes.io/arch",
                                                "beta.kubernetes.io/instance-type",
                                                "node.kubernetes.io/instance-type",
                                                "failure-domain.beta.kubernetes.io/region",
                                                "failure-domain.beta.kubernetes.io/zone",
                                                "topology.kubernetes.io/region",
                                                "topology.kubernetes.io/zone"};
  const std::string_view domain = name.substr(0, name.find('/'));
  if (domain == name) return true;
  const auto below = [&](std::string_view suffix) {
    return domain == suffix || domain.ends_with("." + std::string(suffix));
  };
  if (!below("kubernetes.io") && !below("k8s.io")) return true;
  if (below("kubelet.kubernetes.io") || below("node.kubernetes.io")) return true;
  return std::find(std::begin(kNames), std::end(kNames), name) != std::end(kNames);
}

Result<void> admit_labels(const AdmissionRequest& r, bool is_server_node) {
  constexpr std::string_view kServerRole = "node-role.kubernetes.io/control-plane";
  const auto now = api::object_meta(*r.object).labels();
  const auto before = api::object_meta(r.old).labels();
  for (const auto list : {now, before}) {
    for (const api::Member& m : list.members()) {
      const std::string name{std::string_view(m.name)};
      if (now.json()[name] == before.json()[name]) continue;
      if (may_label(name) && !(r.old && wellknown::is_balancer_label(name))) continue;
      if (is_server_node && name == kServerRole) continue;
      return forbidden(r, "a node may not change its label " + name);
    }
  }
  return {};
}

// WireGuard has one endpoint for each key, so a copied key would redirect its owner's traffic.
Result<void> admit_wireguard_key(store::Store& store, const AdmissionRequest& r) {
  const auto key_of = [](const Value* node) {
    const auto key = base64_decode(api::object_meta(node).annotations()[wellknown::kWireGuardKey]);
    return key ? *key : std::string();
  };
  const std::string key = key_of(r.object);
  if (key.empty() || key == key_of(r.old)) return {};
  SKIFF_TRY(const auto nodes, store.range(store::Range::prefix("/core/nodes/")));
  for (const store::ItemPtr& item : nodes.items) {
    const api::ObjectPtr other = registry::object_of(item);
    if (key_of(&other->root()) != key) continue;
    return forbidden(r, "a node may not use the WireGuard key of node " + other->name());
  }
  return {};
}

Result<void> admit_node(const std::string& node, const AdmissionRequest& r, bool is_server_node) {
  if (!r.object) return forbidden(r, "a node may not delete nodes");
  if (api::object_meta(*r.object).name() != node) {
    return forbidden(r, "node \"" + node + "\" may not modify other nodes");
  }
  if (r.old && corev1::Node(*r.old).spec().taints().json() !=
                   corev1::Node(*r.object).spec().taints().json()) {
    return forbidden(r, "a node may not change its taints");
  }
  // The other nodes would route the traffic for that range to it.
  const auto has_cidr = [](const Value& object) {
    const auto spec = corev1::Node(object).spec();
    return !spec.pod_cidr().empty() || !spec.pod_cidrs().empty();
  };
  if (has_cidr(*r.object) && !(r.old && has_cidr(*r.old))) {  // immutable once it is set
    return forbidden(r, "a node may not choose its pod CIDR");
  }
  // A dangling owner reference would let a node have itself deleted and so shed its taints.
  const auto owners = api::object_meta(r.old).owner_references();
  const auto wanted = api::object_meta(*r.object).owner_references();
  if (owners.json() != wanted.json() && !(owners.empty() && wanted.empty())) {
    return forbidden(r, "a node may not change its owner references");
  }
  return admit_labels(r, is_server_node);
}

// Nodes may create only mirror pods.
Result<void> admit_new_pod(const store::Store& store, const std::string& node,
                           const AdmissionRequest& r) {
  const Value& pod = *r.object;
  if (!api::object_meta(pod).annotations().contains("kubernetes.io/config.mirror")) {
    return forbidden(r, "a node may only create mirror pods");
  }
  if (corev1::Pod(pod).spec().node_name() != node) {
    return forbidden(r, "a node may only create pods for itself");
  }
  // A workload would adopt a pod that has no controller.
  const auto owners = api::object_meta(pod).owner_references();
  const auto owner = owners[0];
  if (owners.size() != 1 || owner.api_version() != "v1" || owner.kind() != "Node" ||
      owner.name() != node || !owner.controller() || owner.block_owner_deletion() ||
      owner.uid() != find_core_object<corev1::Node>(store, "nodes/" + node)->uid()) {
    return forbidden(r,
                     "a mirror pod must have its Node as its controller and only owner, without "
                     "blockOwnerDeletion");
  }
  if (api::references_api_objects(corev1::Pod(pod))) {
    return forbidden(r,
                     "a mirror pod may not reference Secrets, ConfigMaps, ServiceAccounts, PVCs, "
                     "CSI drivers or other API objects");
  }
  return {};
}

Result<void> admit_pod(const store::Store& store, const std::string& node,
                       const AdmissionRequest& r) {
  const std::string& subresource = r.target->subresource;
  if (subresource.empty() && !r.old) return admit_new_pod(store, node, r);
  api::Ptr<corev1::Pod> evicted;
  if (subresource == "eviction") {
    evicted =
        find_core_object<corev1::Pod>(store, fmt::format("pods/{}/{}", r.target->ns, r.name()));
  } else if (r.object && subresource != "status") {
    return forbidden(r, "a node may only change the status of a pod");
  }
  const corev1::Pod old = r.old ? corev1::Pod(*r.old) : *evicted;
  if (old.spec().node_name() != node)
    return forbidden(r, "node \"" + node + "\" may only modify pods that are bound to it");
  if (subresource != "status") return {};
  const corev1::Pod updated(*r.object);
  // Labels could attract a Service's traffic to its pod, and claims would let it read those of
  // others.
  if (updated.metadata().labels().json() != old.metadata().labels().json())
    return forbidden(r, "a node may not change the labels of a pod");
  const auto now = updated.status();
  const auto before = old.status();
  if (now.resource_claim_statuses().json() != before.resource_claim_statuses().json() ||
      now.extended_resource_claim_status().json() !=
          before.extended_resource_claim_status().json()) {
    return forbidden(r, "a node may not change the ResourceClaims of a pod");
  }
  return {};
}

// A node may only change a PV's finalizers, report that its directory is used or missing, and
// report the resized capacity of a PVC.
Result<void> admit_storage(const AdmissionRequest& r) {
  if (!r.object || !r.old) return {};
  using wellknown::local_path::kDirectory;
  const auto annotations = corev1::PersistentVolume(*r.object).metadata().annotations();
  const bool reports_directory = r.target->resource->is("", "persistentvolumes") &&
                                 (!annotations.contains(kDirectory) ||
                                  annotations[kDirectory] == wellknown::local_path::kMissing);
  const auto without_allowed_changes = [&](Value doc) {
    const auto claim = api::edit<corev1::PersistentVolumeClaim>(doc);
    if (reports_directory) claim.metadata().annotations().set(kDirectory, std::string());
    if (r.target->subresource.empty()) claim.metadata().clear_finalizers();
    const auto status = claim.status();
    status.clear_capacity();
    status.clear_conditions();
    status.clear_allocated_resources();
    status.clear_allocated_resource_statuses();
    return doc;
  };
  if (without_allowed_changes(*r.object) == without_allowed_changes(*r.old)) return {};
  return forbidden(
      r,
      "a node may only update the resize status of a PVC, or the finalizers of a volume "
      "and the state of its directory");
}

// The name of the CSI driver that mounts `volume`, or "".
std::string csi_driver_of(store::Store& store, corev1::Pod pod, corev1::Volume volume) {
  if (volume.has_csi()) return volume.csi().driver();
  const api::ObjectPtr bound =
      bound_volume(store, pod.metadata().namespace_(), api::pvc_name(pod, volume));
  return bound ? corev1::PersistentVolume(bound->root()).spec().csi().driver() : "";
}

// Whether a projected token or a CSI driver of `pod` needs `audience`; "" is the API server's.
bool needs_audience(store::Store& store, corev1::Pod pod, std::string_view audience) {
  for (const auto volume : pod.spec().volumes()) {
    for (const auto source : volume.projected().sources()) {
      const auto token = source.service_account_token();
      if (token.is_set() && token.audience() == audience) return true;
    }
    const auto item = store.get("/storage.k8s.io/csidrivers/" + csi_driver_of(store, pod, volume));
    if (!item) continue;
    const api::ObjectPtr driver = registry::object_of(*item);
    for (const auto wanted : api::storagev1::CSIDriver(driver->root()).spec().token_requests()) {
      if (wanted.audience() == audience) return true;
    }
  }
  return false;
}

// An unbound token would outlive the pod and the node's own permissions. Audiences: KEP-4412.
Result<void> admit_token(store::Store& store, AccessChecks& checks, const std::string& node,
                         const AdmissionRequest& r) {
  const auto spec = authenticationv1::TokenRequest(*r.object).spec();
  const auto bound = spec.bound_object_ref();
  const auto pod =
      find_core_object<corev1::Pod>(store, "pods/" + r.target->ns + "/" + bound.name());
  if (bound.api_version() != "v1" || bound.kind() != "Pod" || bound.uid() != pod->uid() ||
      pod->spec().node_name() != node) {
    return forbidden(
        r, "a node may only request tokens that are bound to one of its pods by name and UID");
  }
  if (spec.audiences().size() > 1) return forbidden(r, "a node may request at most one audience");
  const auto& audience = spec.audiences()[0];
  if (needs_audience(store, *pod, audience)) return {};
  const Attributes a{.verb = "request-serviceaccounts-token-audience",
                     .resource = audience,
                     .ns = r.target->ns,
                     .name = r.target->name,
                     .version = "v1"};
  if (checks.allows(*r.context->user, a)) return {};
  return forbidden(r, "audience \"" + audience + "\" not found in pod spec volume; to allow it, " +
                          "grant the node the verb " + a.verb + " on the audience");
}

// A signer trusts the identity in the request, so all of it must be true of one of the node's pods.
Result<void> admit_certificate_of_pod(store::Store& store, AccessChecks& checks,
                                      const std::string& node, const AdmissionRequest& r) {
  if (!r.object || r.old) return forbidden(r, "a node may only create PodCertificateRequests");
  const auto spec = api::certificatesv1::PodCertificateRequest(*r.object).spec();
  const auto find = [&](const std::string& key, std::string_view uid) -> api::ObjectPtr {
    const auto item = store.get("/core/" + key);
    api::ObjectPtr object = item ? registry::object_of(*item) : nullptr;
    return object && object->uid() == uid ? object : nullptr;
  };
  const api::ObjectPtr object =
      find("pods/" + r.target->ns + "/" + spec.pod_name(), spec.pod_uid());
  const auto pod = object ? corev1::Pod(object->root()) : api::absent<corev1::Pod>();
  if (spec.node_name() != node || !find("nodes/" + node, spec.node_uid()) ||
      pod.spec().node_name() != node || pod.annotations().contains("kubernetes.io/config.mirror")) {
    return forbidden(r,
                     "a node may only request certificates for its own pods, and no mirror pods");
  }
  const auto& account = spec.service_account_name();
  if (account != pod.spec().service_account_name() ||
      !find("serviceaccounts/" + r.target->ns + "/" + account, spec.service_account_uid())) {
    return forbidden(r, "the ServiceAccount is not that of the pod");
  }
  for (const auto volume : pod.spec().volumes()) {
    for (const auto source : volume.projected().sources()) {
      if (source.pod_certificate().signer_name() == spec.signer_name()) return {};
    }
  }
  Attributes a{.verb = "request-serviceaccounts-podcertificate-signer",
               .resource = spec.signer_name(),
               .ns = r.target->ns,
               .name = account};
  std::ranges::replace(a.resource, '/', ':');
  if (checks.allows(*r.context->user, a)) return {};
  return forbidden(r, "the pod has no podCertificate volume for the signer " + spec.signer_name());
}

}  // namespace

Result<void> NodeAuthorizer::check_dropped_fields(const AdmissionRequest& r) {
  if (!r.resource->is("", "nodes") || !corev1::Node(*r.object).spec().has_config_source())
    return {};
  return forbidden(r, "a node may not set its configSource");
}

Result<void> NodeAuthorizer::check_write(store::Store& store, AccessChecks& checks,
                                         const std::string& node, const AdmissionRequest& r,
                                         bool is_server_node) {
  const api::Resource& resource = *r.resource;
  if (resource.is("", "nodes")) {
    SKIFF_CHECK(admit_node(node, r, is_server_node));
    return admit_wireguard_key(store, r);
  }
  if (resource.is("", "pods")) return admit_pod(store, node, r);
  if (resource.is("", "persistentvolumeclaims") && r.target->subresource != "status") {
    return forbidden(r, "a node may only change the status of a PVC");
  }
  if (resource.group.empty() && resource.plural.starts_with("persistentvolume"))
    return admit_storage(r);
  if (resource.group.empty() && r.target->subresource == "token") {
    return admit_token(store, checks, node, r);
  }
  if (resource.is("certificates.k8s.io", "podcertificaterequests")) {
    return admit_certificate_of_pod(store, checks, node, r);
  }
  const Value& object = r.object ? *r.object : *r.old;
  const bool lease = resource.is("coordination.k8s.io", "leases");
  if (lease && r.target->ns != "kube-node-lease") {
    return forbidden(r, "a node may only modify a Lease in kube-node-lease");
  }
  const bool named_after_node = lease || resource.is("storage.k8s.io", "csinodes");
  if (named_after_node && api::object_meta(object).name() != node) {
    return forbidden(r, "node \"" + node + "\" may only modify the object with its own name");
  }
  const bool slice = resource.is("resource.k8s.io", "resourceslices");
  if (slice && resourcev1::ResourceSlice(object).spec().node_name() != node) {
    return forbidden(r, "node \"" + node + "\" may only modify its own ResourceSlices");
  }
  return {};
}

}  // namespace skiff::apiserver
