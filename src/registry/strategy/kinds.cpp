// Strategies for kinds that need only a few hooks.
#include "core/errors.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/base/text.hpp"
#include "skiff/registry/scan.hpp"
#include "storage/keys.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::kinds {
namespace {

constexpr std::string_view kNamespaceFinalizer = "kubernetes";
constexpr std::string_view kNamespaceLabel = "kubernetes.io/metadata.name";
constexpr std::string_view kDefaultClass = "storageclass.kubernetes.io/is-default-class";

// Keeps podCIDR and podCIDRs[0] consistent. podCIDR takes precedence.
void normalize_pod_cidrs(Value& doc) {
  if (!doc["spec"].has("podCIDR") && !doc["spec"].has("podCIDRs")) return;
  constexpr std::size_t kFirst = 0;
  Value& spec = doc.member("spec");
  const std::string one = spec["podCIDR"].as_string();
  const std::string first = spec["podCIDRs"][kFirst].as_string();
  if (!one.empty() && one != first) spec.set("podCIDRs", Value::array({Value(one)}));
  if (one.empty() && !first.empty()) spec.set("podCIDR", first);
}

// The node life cycle controller would add this taint too, but pods could be faster. It takes it
// away once the node is ready.
void add_not_ready_taint(Value& node) {
  const Value taint =
      Value::object({{"key", "node.kubernetes.io/not-ready"}, {"effect", "NoSchedule"}});
  Value& taints = node.member("spec").member("taints");
  for (const Value& t : taints.items()) {
    if (t["key"] == taint["key"] && t["effect"] == taint["effect"]) return;
  }
  taints.push_back(taint);
}

}  // namespace

std::string default_class(const Core& core, std::string_view group, std::string_view plural,
                          std::string_view mark) {
  std::string chosen, latest;
  for (const ItemPtr& item : core.all(group, plural, "")) {
    if (!scan::equals(scan::find(item->value, {"metadata", "annotations", mark}), "true")) continue;
    const auto created = scan::find(item->value, {"metadata", "creationTimestamp"});
    if (!chosen.empty() && created <= latest) continue;
    chosen = keys::name_of(item->key);
    latest = created;
  }
  return chosen;
}

Result<void> namespace_create(Call&, Value& doc) {
  Value& finalizers = doc.member("spec").member("finalizers");
  const auto have = finalizers.items();
  if (std::find(have.begin(), have.end(), Value(kNamespaceFinalizer)) == have.end()) {
    finalizers.push_back(kNamespaceFinalizer);
  }
  doc.member("metadata").member("labels").set(kNamespaceLabel, doc["metadata"]["name"]);
  return {};
}

Result<void> namespace_update(Call&, Value& doc, const Value& old) {
  // Only the finalize subresource takes finalizers away.
  const Value& finalizers = old["spec"]["finalizers"];
  if (finalizers.is_null()) {
    doc.member("spec").erase("finalizers");
  } else {
    doc.member("spec").set("finalizers", finalizers);
  }
  doc.member("metadata").member("labels").set(kNamespaceLabel, doc["metadata"]["name"]);
  return {};
}

Result<void> namespace_remove(Call& call, const Value& doc) {
  const std::string& name = doc["metadata"]["name"].as_string();
  for (const std::string_view kept : {"default", "kube-system", "kube-public"}) {
    if (name == kept) {
      return errors::forbidden(call.resource, name, "this namespace may not be deleted");
    }
  }
  return {};
}

Result<void> node_create(Call&, Value& doc) {
  normalize_pod_cidrs(doc);
  return {};
}

Result<void> taint_unready_node(Call&, Value& doc) {
  if (!api::is_ready(doc)) add_not_ready_taint(doc);
  return {};
}

Result<void> node_update(Call&, Value& doc, const Value&) {
  normalize_pod_cidrs(doc);
  return {};
}

Result<void> service_account_create(Call&, Value& doc) {
  // Only the names of its Secrets are kept.
  if (!doc.has("secrets")) return {};
  for (Value& secret : doc.member("secrets").mutable_items())
    std::erase_if(secret.mutable_members(), [](const api::Member& m) { return m.name != "name"; });
  return {};
}

Result<void> service_account_update(Call& call, Value& doc, const Value&) {
  return service_account_create(call, doc);
}

Result<void> pv_create(Call& call, Value& doc) {
  doc.member("status").set("lastPhaseTransitionTime", call.core.now());
  return {};
}

// The time of a phase change is filled in unless the writer gives a new one.
void pv_status(Call& call, Value& doc, const Value& old) {
  const auto now = api::corev1::PersistentVolume(doc).status();
  const auto before = api::corev1::PersistentVolume(old).status();
  std::string time = now.last_phase_transition_time();
  if (time.empty()) time = before.last_phase_transition_time();
  if (now.phase() != before.phase() && time == before.last_phase_transition_time())
    time = call.core.now();
  if (!time.empty()) doc.member("status").set("lastPhaseTransitionTime", std::move(time));
}

Result<void> csr_create(Call& call, Value& doc) {
  // The requester's identity comes from authentication, not from the request body.
  const User user = call.context.user ? *call.context.user : User();
  Value& spec = doc.member("spec");
  spec.set("username", user.name);
  spec.erase("uid");
  if (!user.uid.empty()) spec.set("uid", user.uid);
  Value groups = Value::array();
  for (const std::string& g : user.groups) groups.push_back(g);
  spec.set("groups", std::move(groups));
  spec.erase("extra");
  for (const auto& [key, values] : user.extra) {
    Value list = Value::array();
    for (const std::string& v : values) list.push_back(v);
    spec.member("extra").set(key, std::move(list));
  }
  return {};
}

// A local APIService is available immediately.
Result<void> api_service_create(Call& call, Value& doc) {
  if (!doc["spec"]["service"].is_null()) return {};
  Value local = Value::object({{"type", "Available"}, {"status", "True"}});
  local.set("lastTransitionTime", call.core.now());
  local.set("reason", "Local");
  local.set("message", "Local APIServices are always available");
  doc.member("status").set("conditions", Value::array({std::move(local)}));
  return {};
}

Result<void> csr_update(Call&, Value& doc, const Value& old) {
  doc.set("spec", old["spec"]);
  return {};
}

void csr_status(Call& call, Value& doc, const Value& old) {
  const bool approval = call.target.subresource == "approval";
  Value& status = doc.member("status");
  // Approvers decide, signers sign.
  if (approval) {
    status.erase("certificate");
    if (old["status"].has("certificate")) status.set("certificate", old["status"]["certificate"]);
  }
  const std::string now = call.core.now();
  if (Value* conditions = status.find("conditions")) {
    for (Value& c : conditions->mutable_items()) {
      if (c["lastUpdateTime"].is_null()) c.set("lastUpdateTime", now);
      if (c["lastTransitionTime"].is_null()) c.set("lastTransitionTime", now);
    }
  }
}

void deployment_status(Call&, Value& doc, const Value& old) {
  Value& metadata = doc.member("metadata");
  const Value& labels = old["metadata"]["labels"];
  if (labels.is_null()) {
    metadata.erase("labels");
  } else {
    metadata.set("labels", labels);
  }
}

Result<void> priority_class_remove(Call& call, const Value& doc) {
  const std::string& name = doc["metadata"]["name"].as_string();
  if (name != "system-node-critical" && name != "system-cluster-critical") return {};
  return errors::forbidden(call.resource, name,
                           "this is a system priority class and cannot be deleted");
}

Result<void> check_default_priority_class(Call& call, const Value& doc) {
  if (!doc["globalDefault"].as_bool()) return {};
  const std::string& name = doc["metadata"]["name"].as_string();
  for (const ItemPtr& item : call.core.all("scheduling.k8s.io", "priorityclasses", "")) {
    const std::string_view other = keys::name_of(item->key);
    if (other == name || scan::find(item->value, {"globalDefault"}) != "true") continue;
    return errors::forbidden(call.resource, name,
                             "PriorityClass " + std::string(other) +
                                 " is already marked as default. Only one default can exist");
  }
  return {};
}

namespace {

// Adds a finalizer that the protection controller removes once the object is no longer in use.
void protect(Value& doc, std::string_view finalizer) {
  Value& finalizers = doc.member("metadata").member("finalizers");
  const auto given = finalizers.items();
  const bool has = std::any_of(given.begin(), given.end(),
                               [&](const Value& f) { return f.as_string() == finalizer; });
  if (!has) finalizers.push_back(finalizer);
}

// Keeps dataSource and dataSourceRef consistent, because provisioners read either. dataSource
// supports only PVCs and snapshots (KEP-1495).
void normalize_data_source(Call& call, Value& spec) {
  if (!spec["dataSourceRef"]["namespace"].as_string().empty() &&
      !api::feature_enabled("CrossNamespaceVolumeDataSource")) {
    call.warn("spec.dataSourceRef was dropped: sources in other namespaces are not supported");
    spec.erase("dataSourceRef");
  }
  if (Value* newer = spec.find("dataSourceRef")) {
    if (!spec.has("dataSource") && !newer->has("namespace")) spec.set("dataSource", *newer);
    return;
  }
  const Value older = spec["dataSource"];
  const std::string what = older["apiGroup"].as_string() + "/" + older["kind"].as_string();
  if (what == "/PersistentVolumeClaim" || what == "snapshot.storage.k8s.io/VolumeSnapshot") {
    spec.set("dataSourceRef", older);
  } else {
    spec.erase("dataSource");
  }
}

}  // namespace

void pvc_before_admission(Call& call, Value& doc, const Value* old) {
  if (!old || doc["spec"] != (*old)["spec"]) normalize_data_source(call, doc.member("spec"));
}

Result<void> protect_storage(Call& call, Value& doc) {
  const bool claim = call.resource.is("", "persistentvolumeclaims");
  const bool volume = call.resource.is("", "persistentvolumes");
  protect(doc, claim    ? "kubernetes.io/pvc-protection"
               : volume ? "kubernetes.io/pv-protection"
                        : "kubernetes.io/vac-protection");
  return {};
}

Result<void> default_storage_class(Call& call, Value& doc) {
  const bool named = !doc["spec"]["storageClassName"].is_null() ||
                     doc["metadata"]["annotations"].has("volume.beta.kubernetes.io/storage-class");
  if (named) return {};
  const std::string chosen =
      default_class(call.core, "storage.k8s.io", "storageclasses", kDefaultClass);
  if (!chosen.empty()) doc.member("spec").set("storageClassName", chosen);
  return {};
}

Result<void> default_ingress_class(Call& call, Value& doc) {
  constexpr const char* kMark = "ingressclass.kubernetes.io/is-default-class";
  const bool named = !doc["spec"]["ingressClassName"].is_null() ||
                     doc["metadata"]["annotations"].has("kubernetes.io/ingress.class");
  if (named) return {};
  const std::string chosen = default_class(call.core, "networking.k8s.io", "ingressclasses", kMark);
  if (!chosen.empty()) doc.member("spec").set("ingressClassName", chosen);
  return {};
}

}  // namespace skiff::registry::kinds
