#include "apps/stateful_replicas.hpp"

#include <set>

#include "apps/replica_set.hpp"
#include "apps/revisions.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kPodIndexLabel = "apps.kubernetes.io/pod-index";

bool refers_to(const Value& owner, std::string_view version, std::string_view kind,
               std::string_view name) {
  return owner["kind"].as_string() == kind && owner["name"].as_string() == name &&
         owner["apiVersion"].as_string() == version;
}

bool deletes_claims(const api::Object& set, const char* when) {
  return set["spec"]["persistentVolumeClaimRetentionPolicy"][when].as_string() == "Delete";
}

void set_identity_labels(Value& pod, std::int64_t ordinal) {
  const Value name = pod["metadata"]["name"];
  Value& labels = pod.member("metadata").member("labels");
  labels.set(kPodNameLabel, name);
  labels.set(kPodIndexLabel, std::to_string(ordinal));
}

}  // namespace

std::optional<std::int64_t> ordinal_of(std::string_view set, std::string_view pod) {
  constexpr std::size_t kMaxDigits = 10;  // spec.ordinals.start and spec.replicas have 32 bits
  if (!pod.starts_with(set) || !pod.substr(set.size()).starts_with('-')) return std::nullopt;
  const std::string_view digits = pod.substr(set.size() + 1);
  const std::optional<std::int64_t> ordinal = parse_integer(digits);
  const bool canonical = ordinal && *ordinal >= 0 && std::to_string(*ordinal) == digits;
  return canonical && digits.size() <= kMaxDigits ? ordinal : std::nullopt;
}

ReplicaRules::ReplicaRules(const api::Object& set, const FindClaim& find_claim)
    : set_(set),
      find_claim_(find_claim),
      templates_(set["spec"]["volumeClaimTemplates"].items()),
      delete_when_scaled_(deletes_claims(set, "whenScaled")),
      delete_when_deleted_(deletes_claims(set, "whenDeleted")) {}

std::string ReplicaRules::pod_name(std::int64_t ordinal) const {
  return set_.name() + "-" + std::to_string(ordinal);
}

std::string ReplicaRules::claim_name(const Value& claim_template, std::int64_t ordinal) const {
  return claim_template["metadata"]["name"].as_string() + "-" + pod_name(ordinal);
}

std::vector<ObjectPtr> ReplicaRules::claims(std::int64_t ordinal) const {
  std::vector<ObjectPtr> found;
  for (const Value& claim_template : templates_) {
    if (ObjectPtr claim = find_claim_(claim_name(claim_template, ordinal))) {
      found.push_back(std::move(claim));
    }
  }
  return found;
}

Value ReplicaRules::new_pod(const TemplateRevision& revision, std::int64_t ordinal) const {
  Value pod = pod_from_template(set_, revision.pod_template);
  const std::string name = pod_name(ordinal);
  pod.member("metadata").set("name", name);
  pod.member("metadata").member("labels").set(kRevisionLabel, revision.name);
  set_identity_labels(pod, ordinal);
  Value& spec = pod.member("spec");
  spec.set("hostname", name);
  const std::string& service = set_["spec"]["serviceName"].as_string();
  if (!service.empty()) spec.set("subdomain", service);
  if (templates_.empty()) return pod;
  Value volumes = Value::array();
  std::set<std::string> claimed;
  for (const Value& claim : templates_) {
    claimed.insert(api::corev1::PersistentVolumeClaim(claim).metadata().name());
    Value source = Value::object({{"claimName", claim_name(claim, ordinal)}});
    volumes.push_back(Value::object(
        {{"name", claim["metadata"]["name"]}, {"persistentVolumeClaim", std::move(source)}}));
  }
  // A claim takes the place of the template's volume of the same name.
  for (const Value& volume : spec["volumes"].items()) {
    if (!claimed.contains(api::corev1::Volume(volume).name())) volumes.push_back(volume);
  }
  spec.set("volumes", std::move(volumes));
  return pod;
}

bool ReplicaRules::can_create(std::int64_t ordinal) const {
  // The garbage collector will delete a PVC that is owned by an earlier pod of this name.
  const auto is_earlier_pod = [&](const Value& owner) {
    return delete_when_scaled_ && refers_to(owner, "v1", "Pod", pod_name(ordinal));
  };
  return std::ranges::none_of(claims(ordinal), [&](const ObjectPtr& claim) {
    return claim->deleting() ||
           std::ranges::any_of(claim->metadata()["ownerReferences"].items(), is_earlier_pod);
  });
}

std::vector<const Value*> ReplicaRules::missing_claims(std::int64_t ordinal) const {
  std::vector<const Value*> missing;
  for (const Value& claim_template : templates_) {
    if (!find_claim_(claim_name(claim_template, ordinal))) missing.push_back(&claim_template);
  }
  return missing;
}

Value ReplicaRules::new_claim(const Value& claim_template, std::int64_t ordinal) const {
  Value claim = claim_template;
  claim.set("apiVersion", "v1");
  claim.set("kind", "PersistentVolumeClaim");
  claim.erase("status");
  Value& meta = claim.member("metadata");
  meta.set("name", claim_name(claim_template, ordinal));
  meta.set("namespace", set_.ns());
  for (const api::Member& m : set_["spec"]["selector"]["matchLabels"].members()) {
    meta.member("labels").set(m.name, m.value);
  }
  if (delete_when_deleted_) meta.member("ownerReferences").push_back(controller_reference(set_));
  return claim;
}

ReplicaRepair ReplicaRules::repair(const api::Object& pod, std::int64_t ordinal) const {
  const bool pending = pod["status"]["phase"].as_string() == "Pending";
  ReplicaRepair repair;
  if (api::is_pod_terminal(pod.root()) || (pending && waits_for_deleted_claim(pod, ordinal))) {
    repair.replace = !pod.deleting();
    return repair;
  }
  repair.lacks_claims = pending && !missing_claims(ordinal).empty();
  repair.relabel = pod.labels()[kPodNameLabel].as_string() != pod.name();
  repair.claims = corrected_claims(pod, ordinal, false);
  return repair;
}

// With stale caches, a pod can be created and scheduled after the deletion of its PVC began. The
// kubelet never starts that pod, and PVC protection keeps the PVC for it.
bool ReplicaRules::waits_for_deleted_claim(const api::Object& pod, std::int64_t ordinal) const {
  return std::ranges::any_of(claims(ordinal), [&](const ObjectPtr& claim) {
    return claim->deleting() && claim->metadata()["deletionTimestamp"].as_string() <=
                                    pod.metadata()["creationTimestamp"].as_string();
  });
}

Value ReplicaRules::relabeled(const api::Object& pod, std::int64_t ordinal) {
  Value next = pod.root();
  set_identity_labels(next, ordinal);
  return next;
}

std::vector<Value> ReplicaRules::corrected_claims(const api::Object& pod, std::int64_t ordinal,
                                                  bool scaled_down) const {
  std::vector<Value> changed;
  for (const ObjectPtr& claim : claims(ordinal)) {
    if (auto next = corrected(*claim, pod, scaled_down)) changed.push_back(std::move(*next));
  }
  return changed;
}

// Returns nullopt if the owners are correct. A PVC that has another controller loses ours.
std::optional<Value> ReplicaRules::corrected(const api::Object& claim, const api::Object& pod,
                                             bool scaled_down) const {
  std::vector<Value> others;
  std::vector<Value> ours;
  bool controlled = false;
  for (const Value& o : claim.metadata()["ownerReferences"].items()) {
    const bool of_set = refers_to(o, "apps/v1", "StatefulSet", set_.name());
    const bool of_pod = refers_to(o, "v1", "Pod", pod.name());
    if ((of_set && o["uid"].as_string() != set_.uid()) ||
        (of_pod && o["uid"].as_string() != pod.uid())) {
      return std::nullopt;  // the garbage collector handles an earlier owner of the same name
    }
    if (!of_set && !of_pod) controlled = controlled || o["controller"].as_bool();
    (of_set || of_pod ? ours : others).push_back(o);
  }
  std::vector<Value> desired;
  const bool to_pod = delete_when_scaled_ && scaled_down;
  if (!controlled && delete_when_deleted_ && !to_pod) desired.push_back(controller_reference(set_));
  if (!controlled && to_pod) desired.push_back(controller_reference(pod));
  if (ours == desired) return std::nullopt;
  others.insert(others.end(), desired.begin(), desired.end());
  Value next = claim.root();
  next.member("metadata").set("ownerReferences", Value::array(std::move(others)));
  return next;
}

}  // namespace skiff::controllers
