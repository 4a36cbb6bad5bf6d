#include "authz/node_authorizer.hpp"

#include <algorithm>

#include "authz/attributes.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/registry/scan.hpp"

namespace skiff::apiserver {
namespace {

namespace networkingv1 = api::networkingv1;

using api::Value;

constexpr std::string_view kUserPrefix = "system:node:";
constexpr std::string_view kNodes = "system:nodes";
constexpr std::string_view kPods = "/core/pods/";
constexpr std::string_view kLeases = "kube-node-lease";
constexpr const char* kNodeName = "spec.nodeName";

std::string key_of(std::string_view group, std::string_view plural, const std::string& ns,
                   const std::string& name) {
  std::string key = "/" + std::string(group.empty() ? "core" : group) + "/" + std::string(plural);
  if (!ns.empty()) key += "/" + ns;
  return key + "/" + name;
}

bool reads(const Attributes& a) { return a.verb == "get" || a.verb == "list" || a.verb == "watch"; }

// Every node serves every Ingress and Gateway, so it needs their TLS Secrets.
bool shown_to_clients(store::Store& store, const std::string& ns, const std::string& secret) {
  if (secret.empty()) return false;
  const auto any = [&store](const std::string& prefix, const auto& names_it) {
    const auto page = store.range(store::Range::prefix(prefix));
    return page && std::any_of(page->items.begin(), page->items.end(), [&](const auto& item) {
             const auto object = api::parse_json(item->value);
             return object && names_it(*object);
           });
  };
  const auto ingress = [&](const Value& object) {
    return std::ranges::any_of(networkingv1::Ingress(object).spec().tls(),
                               [&](auto tls) { return tls.secret_name() == secret; });
  };
  const auto gateway = [&](const Value& object) {
    for (const Value& listener : object["spec"]["listeners"].items()) {
      for (const Value& ref : listener["tls"]["certificateRefs"].items()) {
        const Value& other = ref["namespace"];
        const Value& where = other.is_string() ? other : object["metadata"]["namespace"];
        if (ref["name"].as_string() == secret && where.as_string() == ns) return true;
      }
    }
    return false;
  };
  return any("/networking.k8s.io/ingresses/" + ns + "/", ingress) ||
         any("/gateway.networking.k8s.io/gateways/", gateway);
}

}  // namespace

std::string NodeAuthorizer::node_of(const registry::User& user) {
  if (!user.name.starts_with(kUserPrefix)) return "";
  const bool member =
      std::find(user.groups.begin(), user.groups.end(), kNodes) != user.groups.end();
  return member ? user.name.substr(kUserPrefix.size()) : "";
}

void NodeAuthorizer::apply(Uses& uses, const store::Item& pod, bool erased) {
  if (const auto old = uses.by_pod.find(pod.key); old != uses.by_pod.end()) {
    for (const std::string& what : old->second) {
      const auto at = uses.count.find(what);
      if (--at->second == 0) uses.count.erase(at);
    }
    uses.by_pod.erase(old);
  }
  if (erased) return;
  const auto parsed = api::parse_json(pod.value);
  if (!parsed) return;
  std::vector<std::string> now = used_by(*parsed);
  for (const std::string& what : now) ++uses.count[what];
  uses.by_pod.emplace(pod.key, std::move(now));
}

void NodeAuthorizer::reload(const std::string& node, Uses& uses) {
  uses = Uses();
  const auto page = store_.range(store::Range::prefix(kPods));
  if (!page) return;
  const std::pair<std::string, std::string> wanted(kNodeName, node);
  for (const store::ItemPtr& item : page->items) {
    const auto& has = item->attributes;
    if (std::find(has.begin(), has.end(), wanted) != has.end()) apply(uses, *item, false);
  }
  store::WatchOptions options;
  options.range = store::Range::prefix(kPods);
  options.after = page->revision;
  options.attribute = wanted;
  auto changes = store_.watch(std::move(options));
  if (changes) uses.changes = std::move(*changes);
}

NodeAuthorizer::Uses& NodeAuthorizer::refresh(const std::string& node) {
  Uses& uses = nodes_[node];
  const auto events = uses.changes ? uses.changes->poll() : Error{Code::expired, ""};
  if (!events) {
    reload(node, uses);
    return uses;
  }
  for (const store::Event& e : *events) apply(uses, *e.item, e.type == store::Event::Type::erase);
  return uses;
}

bool NodeAuthorizer::uses(const std::string& node, std::string_view kind, const std::string& ns,
                          const std::string& name) {
  if (name.empty()) return false;
  return refresh(node).count.contains(std::string(kind) + "/" + ns + "/" + name);
}

std::string NodeAuthorizer::field(std::string_view group, std::string_view plural,
                                  const std::string& ns, const std::string& name,
                                  std::initializer_list<std::string_view> path) const {
  const auto item = store_.get(key_of(group, plural, ns, name));
  return item ? registry::scan::text(registry::scan::find((*item)->value, path)) : std::string();
}

// Access to a nonexistent pod is allowed, so that the response is NotFound.
bool NodeAuthorizer::own_pod(const std::string& node, const Attributes& a) const {
  if (a.name.empty()) return a.node_name == node || a.verb == "create" || has_policies();
  const std::string there = field("", "pods", a.ns, a.name, {"spec", "nodeName"});
  return there == node || !store_.get(key_of("", "pods", a.ns, a.name));
}

// NetworkPolicies select pods on any node, so nodes may read all pods if a policy exists.
bool NodeAuthorizer::has_policies() const {
  const auto page = store_.range(store::Range::prefix("/networking.k8s.io/networkpolicies/"), 1);
  return page && !page->items.empty();
}

bool NodeAuthorizer::own_volume(const std::string& node, const std::string& name) {
  if (name.empty()) return false;
  const std::string ns =
      field("", "persistentvolumes", "", name, {"spec", "claimRef", "namespace"});
  const std::string claim = field("", "persistentvolumes", "", name, {"spec", "claimRef", "name"});
  return uses(node, "persistentvolumeclaims", ns, claim);
}

bool NodeAuthorizer::volumes_secret(const std::string& node, const std::string& ns,
                                    const std::string& name) {
  constexpr std::string_view kClaims = "persistentvolumeclaims/";
  for (const auto& [what, count] : refresh(node).count) {
    if (name.empty() || !what.starts_with(kClaims)) continue;
    const std::size_t slash = what.find('/', kClaims.size());
    const std::string claim_ns = what.substr(kClaims.size(), slash - kClaims.size());
    const std::string volume = field("", "persistentvolumeclaims", claim_ns, what.substr(slash + 1),
                                     {"spec", "volumeName"});
    for (const std::string_view use :
         {"nodePublishSecretRef", "nodeStageSecretRef", "nodeExpandSecretRef"}) {
      if (volume.empty()) break;
      const auto part = [&](std::string_view which) {
        return field("", "persistentvolumes", "", volume, {"spec", "csi", use, which});
      };
      if (part("name") == name && part("namespace") == ns) return true;
    }
  }
  return false;
}

bool NodeAuthorizer::applies_to(const std::string& node, const Attributes& a) {
  const std::string& kind = a.resource;
  if (a.group.empty()) {
    if (kind == "pods") return own_pod(node, a);
    // Every node needs the ways to all others.
    if (kind == "nodes") return reads(a) || a.verb == "create" || a.name == node;
    if (kind == "persistentvolumes") {
      if (a.name.empty()) return a.node_name == node;
      const std::string of = field("", kind, "", a.name, {"metadata", "labels", "skiff.io/node"});
      return of == node || own_volume(node, a.name);
    }
    const bool used = kind == "secrets" || kind == "configmaps" || kind == "serviceaccounts" ||
                      kind == "persistentvolumeclaims";
    // How their DNS servers are set up.
    const bool dns = kind == "configmaps" && a.ns == "kube-system" && a.name == "kube-dns";
    return !used || uses(node, kind, a.ns, a.name) || (dns && reads(a)) ||
           (kind == "secrets" && volumes_secret(node, a.ns, a.name)) ||
           (kind == "secrets" && reads(a) && shown_to_clients(store_, a.ns, a.name));
  }
  if (a.group == "coordination.k8s.io") {
    return a.ns == kLeases && (a.name == node || (a.name.empty() && a.verb == "create"));
  }
  if (a.group == "storage.k8s.io") {
    if (kind == "csinodes") return a.name == node || a.verb == "create";
    if (kind != "volumeattachments" || a.name.empty()) return reads(a);
    return reads(a) && field(a.group, kind, "", a.name, {"spec", "nodeName"}) == node;
  }
  if (a.group == "resource.k8s.io") {
    if (kind == "resourceclaims") return reads(a) && uses(node, kind, a.ns, a.name);
    const bool of_node = a.node_name == node || a.verb == "create";
    return of_node || field(a.group, kind, "", a.name, {"spec", "nodeName"}) == node;
  }
  return true;
}

}  // namespace skiff::apiserver
