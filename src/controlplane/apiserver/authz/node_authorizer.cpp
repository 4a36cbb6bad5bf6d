#include "authz/node_authorizer.hpp"

#include <algorithm>

#include "skiff/api/helpers/pod_references.hpp"
#include "skiff/api/views/certificates.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/views/resource.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/controlplane/apiserver/attributes.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

namespace corev1 = api::corev1;

constexpr std::string_view kUserPrefix = "system:node:";
constexpr std::string_view kNodesGroup = "system:nodes";
constexpr std::string_view kPods = "/core/pods/";
constexpr std::string_view kNodeLeaseNamespace = "kube-node-lease";
constexpr const char* kNodeName = "spec.nodeName";

api::ObjectPtr find_object(const store::Store& store, std::string_view group,
                           std::string_view plural, const std::string& ns,
                           const std::string& name) {
  std::string key = "/" + std::string(group.empty() ? "core" : group) + "/" + std::string(plural);
  if (!ns.empty()) key += "/" + ns;
  const auto item = store.get(key + "/" + name);
  return item ? registry::object_of(*item) : nullptr;
}

bool is_read(const Attributes& a) {
  return a.verb == "get" || a.verb == "list" || a.verb == "watch";
}

std::set<std::string> driver_secrets(corev1::PersistentVolume volume) {
  const auto csi = volume.spec().csi();
  std::set<std::string> out;
  for (const auto ref :
       {csi.node_publish_secret_ref(), csi.node_stage_secret_ref(), csi.node_expand_secret_ref()}) {
    if (!ref.name().empty()) out.insert(fmt::format("{}/{}", ref.namespace_(), ref.name()));
  }
  return out;
}

}  // namespace

api::ObjectPtr bound_volume(const store::Store& store, const std::string& ns,
                            const std::string& claim) {
  const api::ObjectPtr pvc = find_object(store, "", "persistentvolumeclaims", ns, claim);
  if (!pvc) return nullptr;
  const auto& name = corev1::PersistentVolumeClaim(pvc->root()).spec().volume_name();
  const api::ObjectPtr volume = find_object(store, "", "persistentvolumes", "", name);
  if (!volume) return nullptr;
  const auto ref = corev1::PersistentVolume(volume->root()).spec().claim_ref();
  const bool same_uid = ref.uid().empty() || ref.uid() == pvc->uid();
  return ref.namespace_() == ns && ref.name() == claim && same_uid ? volume : nullptr;
}

std::string NodeAuthorizer::node_of(const registry::User& user) {
  if (!user.name.starts_with(kUserPrefix)) return "";
  return contains(user.groups, kNodesGroup) ? user.name.substr(kUserPrefix.size()) : "";
}

void NodeAuthorizer::apply(NodeReferences& uses, const store::Item& pod, bool erased) {
  if (const auto old = uses.by_pod.find(pod.key); old != uses.by_pod.end()) {
    for (auto* entry : old->second) {
      if (--entry->second == 0) uses.count.erase(uses.count.find(entry->first));
    }
    uses.by_pod.erase(old);
  }
  if (erased) return;
  const auto parsed = registry::parse_item(pod);
  if (!parsed) return;
  auto& entries = uses.by_pod[pod.key];
  for (std::string& reference : api::referenced_objects(*parsed)) {
    entries.push_back(&*uses.count.try_emplace(std::move(reference), 0).first);
    ++entries.back()->second;
  }
}

void NodeAuthorizer::apply(VolumeSecrets& index, const store::Item& volume, bool erased) {
  if (const auto old = index.by_volume.extract(volume.key)) {
    for (const std::string& secret : old.mapped().secrets) {
      auto& claims = index.claims.at(secret);
      claims.erase(claims.find(old.mapped().claim));
      if (claims.empty()) index.claims.erase(secret);
    }
  }
  if (erased) return;
  const auto parsed = registry::parse_item(volume);
  if (!parsed) return;
  const corev1::PersistentVolume view(*parsed);
  const auto claim = view.spec().claim_ref();
  VolumeSecrets::Volume now{{claim.namespace_(), claim.name()}, driver_secrets(view)};
  for (const std::string& secret : now.secrets) index.claims[secret].insert(now.claim);
  if (!now.secrets.empty()) index.by_volume.emplace(volume.key, std::move(now));
}

NodeAuthorizer::VolumeSecrets& NodeAuthorizer::refresh_volumes() {
  if (!volume_secrets_)
    volume_secrets_.emplace(VolumeSecrets{{store_, "/core/persistentvolumes/"}});
  VolumeSecrets& index = *volume_secrets_;
  const auto clear = [&] {
    index.by_volume.clear();
    index.claims.clear();
  };
  index.volumes.catch_up(clear,
                         [&](const store::Item& item, bool erased) { apply(index, item, erased); });
  return index;
}

NodeAuthorizer::NodeReferences& NodeAuthorizer::refresh(const std::string& node) {
  if (!nodes_.contains(node)) {
    if (nodes_.size() > 2 * nodes_kept_) {
      std::erase_if(nodes_, [&](const auto& entry) {
        return !find_object(store_, "", "nodes", "", entry.first);
      });
      nodes_kept_ = nodes_.size();
    }
    nodes_.emplace(node, NodeReferences{{store_, kPods, std::pair(std::string(kNodeName), node)}});
  }
  NodeReferences& uses = nodes_.at(node);
  const auto clear = [&] {
    uses.by_pod.clear();
    uses.count.clear();
  };
  uses.pods.catch_up(clear, [&](const store::Item& pod, bool erased) { apply(uses, pod, erased); });
  return uses;
}

bool NodeAuthorizer::uses(const std::string& node, std::string_view resource, const std::string& ns,
                          const std::string& name) {
  if (name.empty()) return false;
  return refresh(node).count.contains(std::string(resource) + "/" + ns + "/" + name);
}

bool NodeAuthorizer::may_access_pod(const std::string& node, const Attributes& a) const {
  const api::ObjectPtr pod = find_object(store_, "", "pods", a.ns, a.name);
  if (pod && corev1::Pod(pod->root()).spec().node_name() == node) return true;
  // Here a name can match in every namespace, or a pod that is created later.
  if (a.verb == "list" || a.verb == "watch") return a.node_name == node || has_network_policies();
  // A kubelet stops writing to a deleted pod when the response is NotFound.
  return a.name.empty() ? a.verb == "create" : !pod && !is_read(a);
}

// NetworkPolicies select pods on any node, so nodes may read all pods if a policy exists.
bool NodeAuthorizer::has_network_policies() const {
  const auto page = store_.range(store::Range::prefix("/networking.k8s.io/networkpolicies/"), 1);
  return page && !page->items.empty();
}

// A node manages the local-path volumes on its disk, and reads the volumes that its pods use.
bool NodeAuthorizer::may_access_volume(const std::string& node, const Attributes& a) {
  if (a.node_name == node) return true;
  const api::ObjectPtr object = find_object(store_, "", "persistentvolumes", "", a.name);
  if (!object) return false;
  const corev1::PersistentVolume volume(object->root());
  if (volume.metadata().labels()[kVolumeNodeLabel] == node) return true;
  const auto claim = volume.spec().claim_ref();
  return is_read(a) && uses(node, "persistentvolumeclaims", claim.namespace_(), claim.name());
}

bool NodeAuthorizer::is_volume_secret(const std::string& node, const std::string& ns,
                                      const std::string& name) {
  const std::string secret = ns + "/" + name;
  const VolumeSecrets& index = refresh_volumes();
  const auto claims = index.claims.find(secret);
  if (ns.empty() || claims == index.claims.end()) return false;
  return std::ranges::any_of(claims->second, [&](const api::NamespacedName& claim) {
    if (!uses(node, "persistentvolumeclaims", claim.ns, claim.name)) return false;
    // Several volumes can name one claim, which is bound to at most one of them.
    const api::ObjectPtr volume = bound_volume(store_, claim.ns, claim.name);
    return volume && driver_secrets(corev1::PersistentVolume(volume->root())).contains(secret);
  });
}

bool NodeAuthorizer::is_related_in_core_group(const std::string& node, const Attributes& a) {
  const std::string& resource = a.resource;
  if (resource == "pods") return may_access_pod(node, a);
  // Every node needs routes to all others.
  if (resource == "nodes") return is_read(a) || a.verb == "create" || a.name == node;
  if (resource == "persistentvolumes") return may_access_volume(node, a);
  const auto allows = [&](const NodeReadRule& rule) { return rule(resource, a.ns, a.name); };
  if (resource == "secrets") {
    return uses(node, resource, a.ns, a.name) || is_volume_secret(node, a.ns, a.name) ||
           std::ranges::any_of(read_rules_, allows);
  }
  // Configures each node's DNS server.
  if (resource == "configmaps" && a.ns == "kube-system" && a.name == "kube-dns") return is_read(a);
  if (resource == "configmaps") {
    return uses(node, resource, a.ns, a.name) ||
           (is_read(a) && std::ranges::any_of(read_rules_, allows));
  }
  if (resource == "serviceaccounts" || resource == "persistentvolumeclaims") {
    return uses(node, resource, a.ns, a.name);
  }
  return true;
}

bool NodeAuthorizer::is_related(const std::string& node, const Attributes& a) {
  const std::string& resource = a.resource;
  if (a.group.empty()) return is_related_in_core_group(node, a);
  if (a.group == "coordination.k8s.io") {
    // Unread changes keep old versions of pods in memory, so read them with every heartbeat.
    if (nodes_.contains(node)) refresh(node);
    if (volume_secrets_) refresh_volumes();
    return a.ns == kNodeLeaseNamespace &&
           (a.name == node || (a.name.empty() && a.verb == "create"));
  }
  if (a.group == "storage.k8s.io") {
    if (resource == "csinodes") return a.name == node || a.verb == "create";
    if (resource != "volumeattachments") return is_read(a);
    const api::ObjectPtr attachment = find_object(store_, a.group, resource, "", a.name);
    return attachment && is_read(a) &&
           api::storagev1::VolumeAttachment(attachment->root()).spec().node_name() == node;
  }
  if (a.group == "certificates.k8s.io" && resource == "podcertificaterequests") {
    if (a.verb != "get") return a.verb == "create" || a.node_name == node;
    // A request that does not exist is allowed, so that the response is NotFound.
    const api::ObjectPtr request = find_object(store_, a.group, resource, a.ns, a.name);
    return !request ||
           api::certificatesv1::PodCertificateRequest(request->root()).spec().node_name() == node;
  }
  if (a.group == "resource.k8s.io") {
    if (resource == "resourceclaims") return is_read(a) && uses(node, resource, a.ns, a.name);
    if (a.verb == "create") return true;  // NodeRestriction checks its nodeName
    if (a.verb == "list" || a.verb == "watch" || a.verb == "deletecollection")
      return a.node_name == node;
    const api::ObjectPtr slice = find_object(store_, a.group, resource, "", a.name);
    return slice && api::resourcev1::ResourceSlice(slice->root()).spec().node_name() == node;
  }
  return true;
}

}  // namespace skiff::apiserver
