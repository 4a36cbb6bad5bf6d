#include "restore.hpp"

#include <algorithm>
#include <array>
#include <map>
#include <set>

#include "diff.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/local_path.hpp"
#include "skiff/api/views/core.hpp"

namespace skiff::kubectl {
namespace {

using api::Resource;
using api::Value;

// Controllers recreate these resources.
constexpr std::array<std::string_view, 5> kMade = {"endpoints", "endpointslices", "events",
                                                   "leases", "controllerrevisions"};
// Created before everything else, in this order: others need them to be there.
constexpr std::array<std::string_view, 11> kFirst = {
    "resourcequotas", "limitranges",     "serviceaccounts",     "secrets",
    "configmaps",     "roles",           "rolebindings",        "persistentvolumeclaims",
    "services",       "networkpolicies", "poddisruptionbudgets"};
// Server-allocated Service fields. Differences in them are not user changes.
constexpr std::array<std::string_view, 4> kServiceGiven = {"clusterIP", "clusterIPs", "ipFamilies",
                                                           "ipFamilyPolicy"};

bool is(const Resource& r, std::string_view group, std::string_view plural) {
  return r.group == group && r.plural == plural;
}

int rank(const Resource& r) {
  const auto at = std::find(kFirst.begin(), kFirst.end(), r.plural);
  return static_cast<int>(at - kFirst.begin());
}

// Annotations and labels that controllers keep, not users.
bool is_controllers(std::string_view annotation) {
  return annotation.starts_with("deployment.kubernetes.io/") ||
         annotation.starts_with("deprecated.daemonset.") ||
         annotation.starts_with("endpoints.kubernetes.io/") ||
         annotation.starts_with("pv.kubernetes.io/") ||
         annotation.starts_with("volume.kubernetes.io/") ||
         annotation.starts_with("volume.beta.kubernetes.io/storage-provisioner") ||
         annotation == api::local_path::kRestoreFrom;
}

// Replaces the controller-managed annotations of `doc` with those of `now`.
void keep_controllers_annotations(Value& doc, const Value& now) {
  Value merged = Value::object();
  for (const api::Member& m : doc["metadata"]["annotations"].members()) {
    if (!is_controllers(m.name)) merged.set(m.name, m.value);
  }
  for (const api::Member& m : now["metadata"]["annotations"].members()) {
    if (is_controllers(m.name)) merged.set(m.name, m.value);
  }
  Value& metadata = doc.member("metadata");
  if (merged.members().empty()) {
    metadata.erase("annotations");
  } else {
    metadata.set("annotations", std::move(merged));
  }
}

void take_over(Value& doc, const Value& now, std::string_view section, std::string_view field) {
  Value& part = doc.member(section);
  if (!part.is_object()) return;
  if (const Value* v = now[section].find(field)) {
    part.set(field, *v);
  } else {
    part.erase(field);
  }
}

bool has_address(const Value& service) {
  return service["spec"]["type"].as_string() != "ExternalName" &&
         service["spec"]["clusterIP"].as_string() != "None";
}

// Both documents as far as an undo cares.
Value comparable(const Resource& r, const Value& doc) {
  Value out = strip_volatile(doc);
  keep_controllers_annotations(out, Value::object());
  Value& metadata = out.member("metadata");
  for (const std::string_view name : {"uid", "creationTimestamp", "deletionTimestamp",
                                      "deletionGracePeriodSeconds", "ownerReferences"}) {
    metadata.erase(name);
  }
  if (is(r, "", "services") && has_address(doc)) {
    for (const std::string_view f : kServiceGiven) out.member("spec").erase(f);
  }
  if (is(r, "", "pods")) out.member("spec").erase("nodeName");
  if (is(r, "", "persistentvolumeclaims")) out.member("spec").erase("volumeName");
  return out;
}

std::string key_of(const Dated& d) {
  return std::string(d.resource->group) + "/" + std::string(d.resource->plural) + "/" +
         d.object["metadata"]["name"].as_string();
}

RestoreStep step_for(RestoreStep::Type type, const Dated& d) {
  RestoreStep s;
  s.type = type;
  s.resource = d.resource;
  s.name = d.object["metadata"]["name"].as_string();
  s.ns = d.object["metadata"]["namespace"].as_string();
  return s;
}

}  // namespace

Value restored(const Resource& r, const Value& was, const Value& now) {
  Value doc = strip_volatile(was);
  Value& metadata = doc.member("metadata");
  metadata.erase("deletionTimestamp");
  metadata.erase("deletionGracePeriodSeconds");
  take_over(doc, now, "metadata", "uid");
  take_over(doc, now, "metadata", "resourceVersion");
  take_over(doc, now, "metadata", "creationTimestamp");
  take_over(doc, now, "metadata", "ownerReferences");
  keep_controllers_annotations(doc, now);
  if (is(r, "", "services") && has_address(was) && has_address(now)) {
    for (const std::string_view f : kServiceGiven) take_over(doc, now, "spec", f);
  }
  if (is(r, "", "pods")) take_over(doc, now, "spec", "nodeName");
  if (is(r, "", "persistentvolumeclaims")) take_over(doc, now, "spec", "volumeName");
  if (const Value* status = now.find("status")) doc.set("status", *status);
  return doc;
}

Value recreated(const Resource& r, const Value& was) {
  Value doc = strip_volatile(was);
  Value& metadata = doc.member("metadata");
  for (const std::string_view name :
       {"uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds",
        // A deleted or recreated owner would cause the object to be garbage collected.
        "ownerReferences"}) {
    metadata.erase(name);
  }
  keep_controllers_annotations(doc, Value::object());
  if (is(r, "", "pods")) doc.member("spec").erase("nodeName");
  if (is(r, "", "persistentvolumeclaims")) doc.member("spec").erase("volumeName");
  if (is(r, "batch", "jobs") && !doc["spec"]["manualSelector"].as_bool()) {
    // The server generates these from the new UID.
    doc.member("spec").erase("selector");
    Value& labels = doc.member("spec").member("template").member("metadata").member("labels");
    for (const char* name : {"controller-uid", "batch.kubernetes.io/controller-uid"})
      labels.erase(name);
  }
  return doc;
}

bool equal_ignoring_volatile(const Resource& r, const Value& was, const Value& now) {
  return comparable(r, was) == comparable(r, now);
}

bool is_controlled(const Resource& r, const Value& object) {
  if (std::find(kMade.begin(), kMade.end(), r.plural) != kMade.end()) return true;
  const auto owners = object["metadata"]["ownerReferences"].items();
  return std::any_of(owners.begin(), owners.end(),
                     [](const Value& o) { return o["controller"].as_bool(); });
}

namespace {

// Recreating a finished Job would run it again.
bool is_finished(const Dated& d) {
  return is(*d.resource, "batch", "jobs") && (api::is_condition_true(d.object, "Complete") ||
                                              api::is_condition_true(d.object, "Failed"));
}

// A controller would recreate its PVC, but with an empty volume.
bool had_data(const Dated& d) {
  const auto of_pod = [](const Value& owner) { return owner["kind"].as_string() == "Pod"; };
  return is(*d.resource, "", "persistentvolumeclaims") &&
         !d.object["spec"]["volumeName"].as_string().empty() &&
         std::ranges::none_of(d.object["metadata"]["ownerReferences"].items(), of_pod);
}

// StatefulSet PVCs (TEMPLATE-SET-ORDINAL) have no owner by default, so that data outlives the set.
// Undoing its creation or scaling must not delete them.
class StatefulClaims {
 public:
  void add(const std::vector<Dated>& objects) {
    for (const Dated& d : objects) {
      if (!is(*d.resource, "apps", "statefulsets")) continue;
      for (const Value& claim : d.object["spec"]["volumeClaimTemplates"].items()) {
        prefixes_.insert(claim["metadata"]["name"].as_string() + "-" +
                         d.object["metadata"]["name"].as_string() + "-");
      }
    }
  }
  bool contains(const Dated& d) const {
    if (!is(*d.resource, "", "persistentvolumeclaims")) return false;
    const std::string& name = d.object["metadata"]["name"].as_string();
    return prefixes_.contains(name.substr(0, name.find_last_not_of("0123456789") + 1));
  }

 private:
  std::set<std::string> prefixes_;
};

}  // namespace

Omissions find_omissions(const std::vector<Dated>& was, const std::vector<Dated>& now) {
  std::map<std::string, const Value*> current;
  for (const Dated& d : now) current[key_of(d)] = &d.object;
  Omissions out;
  for (const Dated& d : was) {
    const std::string& name = d.object["metadata"]["name"].as_string();
    const auto there = current.find(key_of(d));
    if (there == current.end()) {
      if (is_finished(d) && !is_controlled(*d.resource, d.object))
        out.finished_jobs.push_back(name);
    } else if (had_data(d)) {
      const api::corev1::PersistentVolumeClaim claim(*there->second);
      const std::string& volume = api::corev1::PersistentVolumeClaim(d.object).spec().volume_name();
      if (claim.spec().volume_name() == volume) continue;
      if (claim.metadata().annotations()[api::local_path::kRestoreFrom] == volume) continue;
      out.replaced_claims.push_back(name);
    }
  }
  return out;
}

std::vector<RestoreStep> plan_restore(const std::vector<Dated>& was,
                                      const std::vector<Dated>& now) {
  StatefulClaims claims;
  claims.add(was);
  claims.add(now);
  const auto left_alone = [&](const Dated& d) {
    return is_controlled(*d.resource, d.object) || claims.contains(d);
  };
  std::map<std::string, const Dated*> current;
  for (const Dated& d : now) current[key_of(d)] = &d;
  std::vector<RestoreStep> creates;
  std::vector<RestoreStep> updates;
  std::vector<RestoreStep> removals;
  for (const Dated& d : was) {
    const auto there = current.find(key_of(d));
    const bool exists = there != current.end();
    const Dated* here = exists ? there->second : nullptr;
    if (exists) current.erase(there);
    if ((left_alone(d) && (exists || !had_data(d))) || (!exists && is_finished(d))) continue;
    if (!exists) {
      RestoreStep s = step_for(RestoreStep::Type::create, d);
      s.document = recreated(*d.resource, d.object);
      s.before = d.object;
      creates.push_back(std::move(s));
    } else if (!equal_ignoring_volatile(*d.resource, d.object, here->object)) {
      RestoreStep s = step_for(RestoreStep::Type::update, d);
      s.document = restored(*d.resource, d.object, here->object);
      s.before = here->object;
      updates.push_back(std::move(s));
    }
  }
  for (const auto& [key, d] : current) {
    if (left_alone(*d)) continue;
    RestoreStep s = step_for(RestoreStep::Type::remove, *d);
    s.document = d->object;
    s.uid = d->object["metadata"]["uid"].as_string();
    s.revision = d->object["metadata"]["resourceVersion"].as_string();
    removals.push_back(std::move(s));
  }
  const auto before = [](const RestoreStep& a, const RestoreStep& b) {
    return rank(*a.resource) < rank(*b.resource);
  };
  std::stable_sort(creates.begin(), creates.end(), before);
  std::stable_sort(updates.begin(), updates.end(), before);
  std::stable_sort(removals.begin(), removals.end(),
                   [&](const RestoreStep& a, const RestoreStep& b) { return before(b, a); });
  std::move(updates.begin(), updates.end(), std::back_inserter(creates));
  std::move(removals.begin(), removals.end(), std::back_inserter(creates));
  return creates;
}

}  // namespace skiff::kubectl
