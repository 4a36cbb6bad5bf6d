#include "restore.hpp"

#include <algorithm>
#include <array>
#include <optional>
#include <set>

#include "diff.hpp"
#include "skiff/api/editors/batch.hpp"
#include "skiff/api/editors/common.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/object.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/wellknown/local_path.hpp"

namespace skiff::history {
namespace {

namespace corev1 = api::corev1;
using api::ObjectView;
using api::omit_empty;
using api::Resource;
using api::Value;

// The group and plural of the resources that a controller derives from their owner.
constexpr std::pair<std::string_view, std::string_view> kDerived[] = {
    {"", "pods"},
    {"", "endpoints"},
    {"apps", "replicasets"},
    {"apps", "controllerrevisions"},
    {"batch", "jobs"},
    {"discovery.k8s.io", "endpointslices"},
    {"resource.k8s.io", "resourceclaims"},
    {"storage.k8s.io", "csistoragecapacities"}};
// Created before everything else, in this order, because other objects depend on them.
constexpr std::array<std::string_view, 11> kCreationOrder = {
    "resourcequotas", "limitranges",     "serviceaccounts",     "secrets",
    "configmaps",     "roles",           "rolebindings",        "persistentvolumeclaims",
    "services",       "networkpolicies", "poddisruptionbudgets"};

int creation_rank(const Resource& r) {
  if (api::find_resource(r.group, r.version, r.plural) == nullptr) return kCreationOrder.size();
  const auto at = std::find(kCreationOrder.begin(), kCreationOrder.end(), r.plural);
  return static_cast<int>(at - kCreationOrder.begin());
}

// Annotations that controllers maintain.
bool is_controller_annotation(std::string_view annotation) {
  return annotation.starts_with("deployment.kubernetes.io/") ||
         annotation.starts_with("deprecated.daemonset.") ||
         annotation.starts_with("endpoints.kubernetes.io/") ||
         annotation.starts_with("pv.kubernetes.io/") ||
         annotation.starts_with("volume.kubernetes.io/") ||
         annotation.starts_with("volume.beta.kubernetes.io/storage-provisioner") ||
         annotation == "kubernetes.io/service-account.uid" ||
         annotation == wellknown::local_path::kRestoreFrom;
}

api::Editor<api::metav1::ObjectMeta> edit_metadata(Value& object) {
  return api::edit<api::metav1::PartialObjectMetadata>(object).metadata();
}

// Replaces the controller-managed annotations of `doc` with those of `live`.
void copy_controller_annotations(Value& doc, const Value& live) {
  Value merged;
  for (const auto [key, value] : ObjectView(doc).annotations()) {
    if (!is_controller_annotation(key)) merged.set(key, value);
  }
  for (const auto [key, value] : ObjectView(live).annotations()) {
    if (is_controller_annotation(key)) merged.set(key, value);
  }
  edit_metadata(doc).set_annotations(if_set(api::MapView<std::string>(merged)));
}

// Replaces the metadata that identifies one lifetime of an object with that of `live`, which may be
// null. With the UID of a deleted owner, the object would be garbage collected
// (restore_owners.hpp).
void copy_identity(Value& doc, const Value& live) {
  const auto current = api::object_meta(live);
  const auto metadata = edit_metadata(doc);
  metadata.clear_deletion_timestamp();
  metadata.clear_deletion_grace_period_seconds();
  metadata.set_uid(omit_empty(current.uid()))
      .set_resource_version(omit_empty(current.resource_version()))
      .set_creation_timestamp(omit_empty(current.creation_timestamp()))
      .set_owner_references(if_set(current.owner_references()));
}

// The same for the node of a pod and the volume of a claim.
void copy_binding(const Resource& r, Value& doc, const Value& live) {
  if (r.is("", "pods")) {
    api::edit<corev1::Pod>(doc).spec().set_node_name(
        omit_empty(corev1::Pod(live).spec().node_name()));
  } else if (r.is("", "persistentvolumeclaims")) {
    using Claim = corev1::PersistentVolumeClaim;
    api::edit<Claim>(doc).spec().set_volume_name(omit_empty(Claim(live).spec().volume_name()));
  }
}

// The same for the fields of a Service that the server allocates.
void copy_cluster_ips(Value& doc, const Value& live) {
  const auto current = corev1::Service(live).spec();
  api::edit<corev1::Service>(doc)
      .spec()
      .set_cluster_ip(omit_empty(current.cluster_ip()))
      .set_cluster_ips(if_set(current.cluster_ips()))
      .set_ip_families(if_set(current.ip_families()))
      .set_ip_family_policy(if_set(current.ip_family_policy()));
}

// The same for the token in the data of a Secret. A Secret without data gets no token.
void copy_token(Value& doc, const Value& live) {
  constexpr const char* kToken = "token";
  Value data = corev1::Secret(doc).data().json();
  if (!data.is_object()) return;
  if (const auto current = corev1::Secret(live).data(); current.contains(kToken)) {
    data.set(kToken, current[kToken]);
  } else {
    data.erase(kToken);
  }
  api::edit<corev1::Secret>(doc).set_data(api::MapView<std::string>(data));
}

// The token is valid only with the UIDs of this Secret and its ServiceAccount. A controller fills
// in a new one.
bool is_token_secret(const Resource& r, const Value& doc) {
  return r.is("", "secrets") &&
         api::corev1::Secret(doc).type() == "kubernetes.io/service-account-token";
}

// The status is not restored, so it keeps the managers of `live`.
void restore_managers(Value& doc, const Value& earlier, const Value& live) {
  const auto entries = edit_metadata(doc).managed_fields();
  entries.reset();
  for (const auto entry : api::object_meta(earlier).managed_fields()) {
    if (entry.subresource() != "status") entries.add(entry);
  }
  for (const auto entry : api::object_meta(live).managed_fields()) {
    if (entry.subresource() == "status") entries.add(entry);
  }
  if (entries.view().empty()) entries.add();  // one empty entry means that there are no managers
}

bool has_cluster_ip(const Value& service) {
  const auto spec = corev1::Service(service).spec();
  return spec.type() != corev1::ServiceType::kExternalName && spec.cluster_ip() != "None";
}

// `earlier` without its status, and with what the cluster has assigned to `live`, which may be
// null. Cluster IPs are left as they are.
Value with_assigned_fields(const Resource& r, const Value& earlier, const Value& live) {
  Value doc = without_status_and_versions(earlier);
  copy_identity(doc, live);
  copy_controller_annotations(doc, live);
  copy_binding(r, doc, live);
  if (is_token_secret(r, earlier)) copy_token(doc, live);
  return doc;
}

RestoreStep step_for(RestoreStep::Type type, const ResourceObject& d, Value document,
                     Value before) {
  const ObjectView object(d.object);
  return {type, d.resource, object.name(), object.ns(), std::move(document), std::move(before)};
}

}  // namespace

Value restorable_fields(const Resource& r, const Value& doc) {
  const Value none;
  Value out = with_assigned_fields(r, doc, none);
  if (r.is("", "services") && has_cluster_ip(doc)) copy_cluster_ips(out, none);
  return out;
}

std::string key_of(const ResourceObject& d) {
  const auto meta = api::object_meta(d.object);
  return std::string(d.resource->group) + "/" + std::string(d.resource->plural) + "/" +
         meta.namespace_() + "/" + meta.name();
}

Value document_for_update(const Resource& r, const Value& earlier, const Value& live) {
  Value doc = with_assigned_fields(r, earlier, live);
  if (r.is("", "services") && has_cluster_ip(earlier) && has_cluster_ip(live))
    copy_cluster_ips(doc, live);
  restore_managers(doc, earlier, live);
  api::edit<api::commonv1::Object>(doc).set_status(if_set(api::commonv1::Object(live).status()));
  return doc;
}

Value document_for_create(const Resource& r, const Value& earlier) {
  const Value none;
  Value doc = with_assigned_fields(r, earlier, none);
  restore_managers(doc, earlier, none);
  if (r.is("batch", "jobs") && !api::batchv1::Job(doc).spec().manual_selector()) {
    // The server generates these from the new UID.
    const auto spec = api::edit<api::batchv1::Job>(doc).spec();
    spec.clear_selector();
    const auto labels = spec.template_().metadata().labels();
    labels.erase("controller-uid");
    labels.erase("batch.kubernetes.io/controller-uid");
  }
  return doc;
}

bool equal_in_restorable_fields(const Resource& r, const Value& earlier, const Value& live) {
  return earlier == live || restorable_fields(r, earlier) == restorable_fields(r, live);
}

namespace {

bool is_ephemeral_claim(const ResourceObject& d) {
  return d.resource->is("", "persistentvolumeclaims") &&
         std::ranges::any_of(api::object_meta(d.object).owner_references(),
                             [](auto owner) { return owner.kind() == "Pod"; });
}

// Recreating a finished Job would run it again.
bool is_finished_job(const ResourceObject& d) {
  return d.resource->is("batch", "jobs") && (api::is_condition_true(d.object, "Complete") ||
                                             api::is_condition_true(d.object, "Failed"));
}

// A controller would recreate its PVC, but with an empty volume.
bool is_bound_claim(const ResourceObject& d) {
  return d.resource->is("", "persistentvolumeclaims") &&
         !corev1::PersistentVolumeClaim(d.object).spec().volume_name().empty() &&
         !is_ephemeral_claim(d);
}

// StatefulSet PVCs (TEMPLATE-SET-ORDINAL) have no owner by default, so that data outlives the set.
// Undoing its creation or scaling must not delete them.
class StatefulClaims {
 public:
  void add(const std::vector<ResourceObject>& objects) {
    for (const ResourceObject& d : objects) {
      if (!d.resource->is("apps", "statefulsets")) continue;
      for (const auto claim : api::appsv1::StatefulSet(d.object).spec().volume_claim_templates()) {
        prefixes_.insert(claim.name() + "-" + ObjectView(d.object).name() + "-");
      }
    }
  }
  bool contains(const ResourceObject& d) const {
    if (!d.resource->is("", "persistentvolumeclaims")) return false;
    const auto& name = ObjectView(d.object).name();
    return prefixes_.contains(name.substr(0, name.view().find_last_not_of("0123456789") + 1));
  }

 private:
  std::set<std::string> prefixes_;
};

// Compares the objects of an earlier revision with the current ones.
class Comparison {
 public:
  Comparison(const std::vector<ResourceObject>& earlier, const std::vector<ResourceObject>& live) {
    claims_.add(earlier);
    claims_.add(live);
    for (const ResourceObject& d : live) current_[key_of(d)] = &d;
  }

  // The current object with the name of `earlier`, or null.
  const ResourceObject* current(const ResourceObject& earlier) const {
    const auto found = current_.find(key_of(earlier));
    return found == current_.end() ? nullptr : found->second;
  }
  bool is_managed(const ResourceObject& d) const {
    return api::controller_of(d.object) != nullptr || is_derived(d) || claims_.contains(d);
  }
  bool differs(const ResourceObject& earlier) const {
    const ResourceObject* live = current(earlier);
    return live == nullptr || (is_terminating(*live) && !is_terminating(earlier)) ||
           !equal_in_restorable_fields(*earlier.resource, earlier.object, live->object);
  }
  // Requires differs(earlier).
  std::optional<Omission> omission(const ResourceObject& earlier) const {
    if (is_derived(earlier)) return Omission::derived;
    const ResourceObject* live = current(earlier);
    if (live == nullptr) {
      if (claims_.contains(earlier) && !is_bound_claim(earlier)) return Omission::derived;
      if (is_finished_job(earlier)) return Omission::finished_job;
      return std::nullopt;
    }
    if (is_terminating(*live)) return Omission::terminating;
    // A controller that replaced a deleted Secret or ConfigMap may have generated other data.
    const bool regenerated =
        (earlier.resource->is("", "secrets") || earlier.resource->is("", "configmaps")) &&
        api::object_meta(earlier.object).uid() != api::object_meta(live->object).uid();
    if (is_managed(earlier) && !regenerated) return Omission::controlled;
    return std::nullopt;
  }

 private:
  static bool is_terminating(const ResourceObject& d) { return ObjectView(d.object).deleting(); }

  StatefulClaims claims_;
  std::map<std::string, const ResourceObject*> current_;
};

// The length of the longest chain of owners above each UID. Chains may be cycles, so it is bounded.
std::map<std::string, int> owner_depths(const std::vector<ResourceObject>& objects) {
  constexpr int kMaxDepth = 16;
  std::map<std::string, int> depths;
  for (int round = 0; round < kMaxDepth; ++round) {
    for (const ResourceObject& d : objects) {
      const auto meta = api::object_meta(d.object);
      for (const auto owner : meta.owner_references()) {
        int& depth = depths[meta.uid()];
        depth = std::max(depth, depths[owner.uid()] + 1);
      }
    }
  }
  return depths;
}

}  // namespace

bool is_derived(const ResourceObject& d) {
  if (is_ephemeral_claim(d)) return true;
  const auto meta = api::object_meta(d.object);
  const bool endpoints = d.resource->is("", "endpoints");
  if (endpoints && meta.labels()["endpoints.kubernetes.io/managed-by"] == "endpoint-controller") {
    return true;
  }
  const bool of_api_server = meta.namespace_() == "default" && meta.name() == "kubernetes";
  if (of_api_server && (endpoints || d.resource->is("discovery.k8s.io", "endpointslices")))
    return true;
  return api::controller_of(d.object) != nullptr &&
         std::ranges::count(kDerived, std::pair(d.resource->group, d.resource->plural)) > 0;
}

std::vector<ResourceObject> dependents_of(const std::string& uid,
                                          const std::vector<ResourceObject>& objects) {
  std::multimap<std::string, const ResourceObject*> by_owner;
  for (const ResourceObject& d : objects) {
    for (const auto owner : api::object_meta(d.object).owner_references())
      by_owner.emplace(owner.uid(), &d);
  }
  std::vector<ResourceObject> out;
  std::set<std::string> seen{uid};
  for (std::vector<std::string> owners{uid}; !owners.empty();) {
    const auto [begin, end] = by_owner.equal_range(owners.back());
    owners.pop_back();
    for (auto it = begin; it != end; ++it) {
      const auto& dependent = api::object_meta(it->second->object).uid();
      if (!seen.insert(dependent).second) continue;
      owners.push_back(dependent);
      out.push_back(*it->second);
    }
  }
  return out;
}

Omissions find_omissions(const std::vector<ResourceObject>& earlier,
                         const std::vector<ResourceObject>& live) {
  const Comparison comparison(earlier, live);
  Omissions out;
  for (const ResourceObject& d : earlier) {
    const auto omission = comparison.differs(d) ? comparison.omission(d) : std::nullopt;
    if (omission) out.objects.emplace(&d, *omission);
    const ResourceObject* counterpart = comparison.current(d);
    if (counterpart == nullptr || !is_bound_claim(d)) continue;
    const api::corev1::PersistentVolumeClaim claim(counterpart->object);
    const auto& volume = api::corev1::PersistentVolumeClaim(d.object).spec().volume_name();
    if (claim.spec().volume_name() == volume) continue;
    if (claim.metadata().annotations()[wellknown::local_path::kRestoreFrom] == volume) continue;
    out.replaced_claims.push_back(claim.metadata().name());
  }
  return out;
}

std::vector<RestoreStep> plan_restore(const std::vector<ResourceObject>& earlier,
                                      const std::vector<ResourceObject>& live) {
  const Comparison comparison(earlier, live);
  std::set<const ResourceObject*> matched;
  std::vector<RestoreStep> creates;
  std::vector<RestoreStep> updates;
  std::vector<RestoreStep> removals;
  for (const ResourceObject& d : earlier) {
    const ResourceObject* counterpart = comparison.current(d);
    matched.insert(counterpart);
    if (!comparison.differs(d) || comparison.omission(d)) continue;
    if (counterpart == nullptr) {
      Value document = document_for_create(*d.resource, d.object);
      creates.push_back(step_for(RestoreStep::Type::create, d, std::move(document), d.object));
    } else {
      Value document = document_for_update(*d.resource, d.object, counterpart->object);
      updates.push_back(step_for(RestoreStep::Type::update, d, document, counterpart->object));
    }
  }
  for (const ResourceObject& d : live) {
    if (matched.contains(&d) || comparison.is_managed(d)) continue;
    removals.push_back(step_for(RestoreStep::Type::remove, d, d.object, Value()));
  }
  const auto rank = [](const RestoreStep& s) { return creation_rank(*s.resource); };
  std::map<std::string, int> depths = owner_depths(earlier);
  std::ranges::stable_sort(creates, {}, [&](const RestoreStep& s) {
    return std::pair(creation_rank(*s.resource), -depths[api::object_meta(s.before).uid()]);
  });
  std::ranges::stable_sort(updates, {}, rank);
  std::ranges::stable_sort(removals, std::greater<>(), rank);
  std::vector<RestoreStep> steps = std::move(creates);
  std::move(updates.begin(), updates.end(), std::back_inserter(steps));
  std::move(removals.begin(), removals.end(), std::back_inserter(steps));
  return steps;
}

}  // namespace skiff::history
