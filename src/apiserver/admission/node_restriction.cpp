// NodeRestriction admission: the limits on a node's writes that depend on the object's content.
#include <algorithm>

#include "admission/admission_review.hpp"
#include "authz/node_authorizer.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;
using registry::AdmissionRequest;
using registry::Operation;

Error refused(const AdmissionRequest& r, const std::string& reason) {
  return rejection(r, Code::forbidden, reason);
}

// Labels below kubernetes.io and k8s.io steer where pods go: those a node may give itself.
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

Result<void> admit_labels(const AdmissionRequest& r, bool of_server) {
  constexpr std::string_view kServerRole = "node-role.kubernetes.io/control-plane";
  const Value& now = (*r.object)["metadata"]["labels"];
  const Value none;
  const Value& before = r.old ? (*r.old)["metadata"]["labels"] : none;
  for (const Value* list : {&now, &before}) {
    for (const api::Member& m : list->members()) {
      const std::string name{std::string_view(m.name)};
      if (may_label(name) || now[name] == before[name]) continue;
      if (of_server && name == kServerRole) continue;
      return refused(r, "a node may not change its label " + name);
    }
  }
  return {};
}

Result<void> admit_node(const std::string& node, const AdmissionRequest& r, bool of_server) {
  if (!r.object) return refused(r, "a node may not delete nodes");
  if ((*r.object)["metadata"]["name"].as_string() != node) {
    return refused(r, "node \"" + node + "\" may not modify other nodes");
  }
  if (r.old && !((*r.old)["spec"]["taints"] == (*r.object)["spec"]["taints"])) {
    return refused(r, "a node may not change its taints");
  }
  // The garbage collector deletes what has an owner that is gone: taints would go with the node.
  const Value none;
  const Value& owners = r.old ? (*r.old)["metadata"]["ownerReferences"] : none;
  const Value& wanted = (*r.object)["metadata"]["ownerReferences"];
  if (!(owners == wanted) && !(owners.empty() && wanted.empty())) {
    return refused(r, "a node may not change its owner references");
  }
  return admit_labels(r, of_server);
}

// Nodes make pods only to show those that they run without being asked (static pods).
Result<void> admit_new_pod(const std::string& node, const AdmissionRequest& r) {
  const Value& pod = *r.object;
  if (!pod["metadata"]["annotations"].has("kubernetes.io/config.mirror")) {
    return refused(r, "a node may only create mirror pods");
  }
  if (pod["spec"]["nodeName"].as_string() != node) {
    return refused(r, "a node may only create pods for itself");
  }
  for (const Value& owner : pod["metadata"]["ownerReferences"].items()) {
    if (owner["kind"].as_string() != "Node" || owner["name"].as_string() != node)
      return refused(r, "a mirror pod may only be owned by its node");
  }
  if (!used_by(pod).empty()) {
    return refused(r,
                   "a mirror pod may not reference Secrets, ConfigMaps, ServiceAccounts, PVCs or "
                   "ResourceClaims");
  }
  return {};
}

Result<void> admit_pod(const std::string& node, const AdmissionRequest& r) {
  if (r.target->subresource == "eviction") return {};  // authorized by the pod's name
  if (!r.old) return admit_new_pod(node, r);
  if ((*r.old)["spec"]["nodeName"].as_string() != node)
    return refused(r, "node \"" + node + "\" may only modify pods that are bound to it");
  if (!r.object) return {};
  // By labels it could draw a Service's clients to its pod, by claims read those of others.
  if ((*r.object)["metadata"]["labels"] != (*r.old)["metadata"]["labels"])
    return refused(r, "a node may not change the labels of a pod");
  for (const char* field : {"resourceClaimStatuses", "extendedResourceClaimStatus"}) {
    if ((*r.object)["status"][field] != (*r.old)["status"][field])
      return refused(r, "a node may not change the ResourceClaims of a pod");
  }
  return {};
}

// Of volumes a node takes its finalizer away; of claims it says how large they have become.
Result<void> admit_storage(const AdmissionRequest& r) {
  if (!r.object || !r.old) return {};
  const auto rest = [&](Value doc) {
    if (r.target->subresource.empty()) doc.member("metadata").erase("finalizers");
    for (const char* field :
         {"capacity", "conditions", "allocatedResources", "allocatedResourceStatuses"})
      doc.member("status").erase(field);
    return doc;
  };
  if (rest(*r.object) == rest(*r.old)) return {};
  return refused(r,
                 "a node may only update the resize status of a PVC or the finalizers of a volume");
}

// An unbound token would outlive the pod and the node's own permissions.
Result<void> admit_token(store::Store& store, const std::string& node, const AdmissionRequest& r) {
  const Value& bound = (*r.object)["spec"]["boundObjectRef"];
  const auto pod = store.get("/core/pods/" + r.target->ns + "/" + bound["name"].as_string());
  const bool own = pod && (*registry::object_of(*pod))["spec"]["nodeName"].as_string() == node;
  if (bound["kind"].as_string() == "Pod" && own) return {};
  return refused(r, "a node may only request tokens that are bound to one of its pods");
}

void add(std::vector<std::string>& out, std::string_view kind, const std::string& ns,
         const Value& name) {
  if (name.as_string().empty()) return;
  out.push_back(std::string(kind) + "/" + ns + "/" + name.as_string());
}

void add_container(std::vector<std::string>& out, const std::string& ns, const Value& container) {
  for (const Value& e : container["env"].items()) {
    add(out, "secrets", ns, e["valueFrom"]["secretKeyRef"]["name"]);
    add(out, "configmaps", ns, e["valueFrom"]["configMapKeyRef"]["name"]);
  }
  for (const Value& e : container["envFrom"].items()) {
    add(out, "secrets", ns, e["secretRef"]["name"]);
    add(out, "configmaps", ns, e["configMapRef"]["name"]);
  }
}

void add_volume(std::vector<std::string>& out, const std::string& ns, const Value& pod,
                const Value& volume) {
  add(out, "secrets", ns, volume["secret"]["secretName"]);
  add(out, "configmaps", ns, volume["configMap"]["name"]);
  for (const Value& source : volume["projected"]["sources"].items()) {
    add(out, "secrets", ns, source["secret"]["name"]);
    add(out, "configmaps", ns, source["configMap"]["name"]);
  }
  add(out, "persistentvolumeclaims", ns, volume["persistentVolumeClaim"]["claimName"]);
  if (!volume["ephemeral"].is_null()) {
    const Value claim(pod["metadata"]["name"].as_string() + "-" + volume["name"].as_string());
    add(out, "persistentvolumeclaims", ns, claim);
  }
  add(out, "secrets", ns, volume["csi"]["nodePublishSecretRef"]["name"]);
  for (const char* kind : {"cephfs", "flexVolume", "iscsi", "rbd", "scaleIO", "storageos"}) {
    add(out, "secrets", ns, volume[kind]["secretRef"]["name"]);
  }
  add(out, "secrets", ns, volume["azureFile"]["secretName"]);
}

}  // namespace

std::vector<std::string> used_by(const Value& pod) {
  std::vector<std::string> out;
  const std::string& ns = pod["metadata"]["namespace"].as_string();
  const Value& spec = pod["spec"];
  add(out, "serviceaccounts", ns, spec["serviceAccountName"]);
  for (const Value& s : spec["imagePullSecrets"].items()) add(out, "secrets", ns, s["name"]);
  for (const char* list : {"initContainers", "containers", "ephemeralContainers"}) {
    for (const Value& c : spec[list].items()) add_container(out, ns, c);
  }
  for (const Value& v : spec["volumes"].items()) add_volume(out, ns, pod, v);
  for (const Value& c : spec["resourceClaims"].items()) {
    add(out, "resourceclaims", ns, c["resourceClaimName"]);
  }
  for (const Value& c : pod["status"]["resourceClaimStatuses"].items()) {
    add(out, "resourceclaims", ns, c["resourceClaimName"]);
  }
  const Value& extended = pod["status"]["extendedResourceClaimStatus"];
  add(out, "resourceclaims", ns, extended["resourceClaimName"]);
  return out;
}

Result<void> NodeAuthorizer::permit(store::Store& store, const std::string& node,
                                    const AdmissionRequest& r, bool of_server) {
  const api::Resource& kind = *r.resource;
  if (kind.is("", "nodes")) return admit_node(node, r, of_server);
  if (kind.is("", "pods")) return admit_pod(node, r);
  if (kind.group.empty() && kind.plural.starts_with("persistentvolume")) return admit_storage(r);
  if (kind.group.empty() && r.target->subresource == "token") return admit_token(store, node, r);
  if (!r.object) return {};
  const Value& object = *r.object;
  const bool named_alike =
      kind.is("coordination.k8s.io", "leases") || kind.is("storage.k8s.io", "csinodes");
  if (named_alike && object["metadata"]["name"].as_string() != node) {
    return refused(r, "node \"" + node + "\" may only modify the object with its own name");
  }
  const bool slice = kind.is("resource.k8s.io", "resourceslices");
  if (slice && object["spec"]["nodeName"].as_string() != node) {
    return refused(r, "node \"" + node + "\" may only modify its own ResourceSlices");
  }
  return {};
}

}  // namespace skiff::apiserver
