#include "apps/stateful_replicas.hpp"

#include <set>

#include "apps/replica_set.hpp"
#include "apps/revisions.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kPodIndexLabel = "apps.kubernetes.io/pod-index";

bool refers_to(metav1::OwnerReference owner, std::string_view version, std::string_view kind,
               std::string_view name) {
  return owner.kind() == kind && owner.name() == name && owner.api_version() == version;
}

bool deletes_claims(appsv1::PersistentVolumeClaimRetentionPolicyType policy) {
  return policy == appsv1::PersistentVolumeClaimRetentionPolicyType::kDelete;
}

void set_identity_labels(Editor<metav1::ObjectMeta> metadata, std::int64_t ordinal) {
  metadata.labels().set(kPodNameLabel, metadata.view().name());
  metadata.labels().set(kPodIndexLabel, fmt::to_string(ordinal));
}

}  // namespace

std::optional<std::int64_t> ordinal_of(std::string_view set, std::string_view pod) {
  constexpr std::size_t kMaxDigits = 10;  // spec.ordinals.start and spec.replicas have 32 bits
  if (!pod.starts_with(set) || !pod.substr(set.size()).starts_with('-')) return std::nullopt;
  const std::string_view digits = pod.substr(set.size() + 1);
  const std::optional<std::int64_t> ordinal = parse_integer(digits);
  const bool canonical = ordinal && *ordinal >= 0 && fmt::to_string(*ordinal) == digits;
  return canonical && digits.size() <= kMaxDigits ? ordinal : std::nullopt;
}

ReplicaRules::ReplicaRules(appsv1::StatefulSet set, const FindClaim& find_claim)
    : set_(set),
      find_claim_(find_claim),
      templates_(set.spec().volume_claim_templates()),
      delete_when_scaled_(
          deletes_claims(set.spec().persistent_volume_claim_retention_policy().when_scaled())),
      delete_when_deleted_(
          deletes_claims(set.spec().persistent_volume_claim_retention_policy().when_deleted())) {}

std::string ReplicaRules::pod_name(std::int64_t ordinal) const {
  return fmt::format("{}-{}", set_.name(), ordinal);
}

std::string ReplicaRules::claim_name(corev1::PersistentVolumeClaim claim_template,
                                     std::int64_t ordinal) const {
  return claim_template.name() + "-" + pod_name(ordinal);
}

std::vector<ClaimPtr> ReplicaRules::claims(std::int64_t ordinal) const {
  std::vector<ClaimPtr> found;
  std::set<std::string_view> names;  // validation allows a template to repeat one
  for (const auto claim_template : templates_) {
    if (!names.insert(claim_template.name()).second) continue;
    if (ClaimPtr claim = find_claim_(claim_name(claim_template, ordinal))) {
      found.push_back(std::move(claim));
    }
  }
  return found;
}

Document<corev1::Pod> ReplicaRules::new_pod(const TemplateRevision& revision,
                                            std::int64_t ordinal) const {
  Document<corev1::Pod> pod = pod_from_template(set_, *revision.pod_template);
  const std::string name = pod_name(ordinal);
  pod.edit().metadata().set_name(name).labels().set(kRevisionLabel, revision.name);
  set_identity_labels(pod.edit().metadata(), ordinal);
  const auto spec = pod.edit().spec();
  spec.set_hostname(name);
  if (!set_.spec().service_name().empty()) spec.set_subdomain(set_.spec().service_name());
  if (templates_.empty()) return pod;
  spec.volumes().reset();
  std::set<std::string> claimed;
  for (const auto claim : templates_) {
    claimed.insert(claim.name());
    spec.volumes()
        .add()
        .set_name(claim.name())
        .persistent_volume_claim()
        .set_claim_name(claim_name(claim, ordinal));
  }
  // A claim takes the place of the template's volume of the same name.
  for (const auto volume : revision.pod_template->spec().volumes()) {
    if (!claimed.contains(volume.name())) spec.volumes().add(volume);
  }
  return pod;
}

bool ReplicaRules::is_stale(corev1::PersistentVolumeClaim claim, std::int64_t ordinal) const {
  const auto is_pod = [&](auto owner) { return refers_to(owner, "v1", "Pod", pod_name(ordinal)); };
  return delete_when_scaled_ && std::ranges::any_of(claim.metadata().owner_references(), is_pod);
}

bool ReplicaRules::has_other_controller(corev1::PersistentVolumeClaim claim,
                                        std::int64_t ordinal) const {
  const metav1::OwnerReference owner = api::controller_of(claim);
  return (delete_when_scaled_ || delete_when_deleted_) && owner.is_set() &&
         owner.uid() != set_.uid() && !refers_to(owner, "v1", "Pod", pod_name(ordinal));
}

std::vector<corev1::PersistentVolumeClaim> ReplicaRules::missing_claims(
    std::int64_t ordinal) const {
  std::vector<corev1::PersistentVolumeClaim> missing;
  for (const auto claim_template : templates_) {
    if (!find_claim_(claim_name(claim_template, ordinal))) missing.push_back(claim_template);
  }
  return missing;
}

ClaimDocument ReplicaRules::new_claim(corev1::PersistentVolumeClaim claim_template,
                                      std::int64_t ordinal) const {
  ClaimDocument claim(claim_template);
  claim.edit().set_api_version("v1").set_kind("PersistentVolumeClaim").clear_status();
  const auto metadata = claim.edit().metadata();
  metadata.set_name(claim_name(claim_template, ordinal)).set_namespace(set_.ns());
  for (const auto [key, value] : set_.spec().selector().match_labels()) {
    metadata.labels().set(key, value);
  }
  if (delete_when_deleted_) metadata.owner_references().add(controller_reference(set_));
  return claim;
}

ReplicaRepair ReplicaRules::repair(corev1::Pod pod, std::int64_t ordinal) const {
  const bool pending = pod.status().phase() == "Pending";
  ReplicaRepair repair;
  if (api::is_pod_terminal(pod) || (pending && waits_for_deleted_claim(pod, ordinal))) {
    repair.replace = !pod.deleting();
    return repair;
  }
  repair.lacks_claims = pending && !missing_claims(ordinal).empty();
  repair.relabel = pod.labels()[kPodNameLabel] != pod.name();
  return repair;
}

// With stale caches, a pod can be created and scheduled after the deletion of its PVC began. The
// kubelet never starts that pod, and PVC protection keeps the PVC for it.
bool ReplicaRules::waits_for_deleted_claim(corev1::Pod pod, std::int64_t ordinal) const {
  return std::ranges::any_of(claims(ordinal), [&](const ClaimPtr& claim) {
    return claim->deleting() &&
           claim->metadata().deletion_timestamp() <= pod.metadata().creation_timestamp();
  });
}

Document<corev1::Pod> ReplicaRules::relabeled(corev1::Pod pod, std::int64_t ordinal) {
  Document next(pod);
  set_identity_labels(next.edit().metadata(), ordinal);
  return next;
}

std::vector<ClaimDocument> ReplicaRules::corrected_claims(corev1::Pod pod, std::int64_t ordinal,
                                                          bool scaled_down, Budget& bytes) const {
  std::vector<ClaimDocument> changed;
  for (const ClaimPtr& claim : claims(ordinal)) {
    std::optional<ClaimDocument> next = corrected(*claim, pod, scaled_down);
    if (!next) continue;
    changed.push_back(std::move(*next));
    if (!bytes.spend(changed.back().json().footprint())) break;
  }
  return changed;
}

bool ReplicaRules::has_misowned_claim(corev1::Pod pod, std::int64_t ordinal,
                                      bool scaled_down) const {
  Budget only_first(0);
  return !corrected_claims(pod, ordinal, scaled_down, only_first).empty();
}

std::set<std::int64_t> ReplicaRules::misowned_without_pod(
    const std::vector<ClaimPtr>& claims) const {
  std::set<std::string, std::less<>> stems;
  for (const auto claim_template : templates_)
    stems.insert(claim_template.name() + "-" + set_.name());
  std::set<std::int64_t> ordinals;
  for (const ClaimPtr& claim : claims) {
    const std::string_view name = claim->name(), stem = name.substr(0, name.rfind('-'));
    const auto ordinal = stems.contains(stem) ? ordinal_of(stem, name) : std::nullopt;
    if (ordinal && corrected(*claim, api::absent<corev1::Pod>(), false)) ordinals.insert(*ordinal);
  }
  return ordinals;
}

// Returns nullopt if the owners are correct. A PVC that has another controller loses ours.
std::optional<ClaimDocument> ReplicaRules::corrected(corev1::PersistentVolumeClaim claim,
                                                     corev1::Pod pod, bool scaled_down) const {
  std::vector<metav1::OwnerReference> others;
  std::vector<metav1::OwnerReference> ours;
  bool controlled = false;
  for (const auto owner : claim.metadata().owner_references()) {
    const bool of_set = refers_to(owner, "apps/v1", "StatefulSet", set_.name());
    const bool of_pod = refers_to(owner, "v1", "Pod", pod.name());
    if ((of_set && owner.uid() != set_.uid()) || (of_pod && owner.uid() != pod.uid())) {
      return std::nullopt;  // the garbage collector handles an earlier owner of the same name
    }
    if (!of_set && !of_pod) controlled = controlled || owner.controller();
    (of_set || of_pod ? ours : others).push_back(owner);
  }
  std::optional<Document<metav1::OwnerReference>> desired;
  const bool to_pod = delete_when_scaled_ && scaled_down;
  if (!controlled && delete_when_deleted_ && !to_pod) desired = controller_reference(set_);
  if (!controlled && to_pod) desired = controller_reference(pod);
  if (desired ? ours.size() == 1 && ours.front() == **desired : ours.empty()) return std::nullopt;
  ClaimDocument next(claim);
  const auto owners = next.edit().metadata().owner_references();
  owners.reset();
  for (const auto owner : others) owners.add(owner);
  if (desired) owners.add(std::move(*desired));
  return next;
}

}  // namespace skiff::controllers
