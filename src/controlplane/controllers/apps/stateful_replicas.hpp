// The rules for one pod of a StatefulSet and its PVCs (KEP-1847 PVC retention).
#pragma once

#include <functional>
#include <set>

#include "objects.hpp"
#include "skiff/api/editors/apps.hpp"
#include "skiff/lib/base/budget.hpp"

namespace skiff::controllers {

namespace appsv1 = api::appsv1;

using ClaimPtr = Ptr<corev1::PersistentVolumeClaim>;
using ClaimDocument = Document<corev1::PersistentVolumeClaim>;

inline constexpr const char* kPodNameLabel = "statefulset.kubernetes.io/pod-name";

// Returns the PVC of this name in the StatefulSet's namespace, or null.
using FindClaim = std::function<ClaimPtr(const std::string& name)>;

// The N of "NAME-N", when `pod` is such a name of the set `set`. Each ordinal has only one name.
std::optional<std::int64_t> ordinal_of(std::string_view set, std::string_view pod);

// A template under the name of its ControllerRevision.
struct TemplateRevision {
  std::string name;
  Document<corev1::PodTemplateSpec> pod_template;
};

// What is wrong with an existing pod or its PVCs.
struct ReplicaRepair {
  bool replace = false;       // the pod will never run again
  bool lacks_claims = false;  // it is pending, and a PVC does not exist
  bool relabel = false;

  bool empty() const { return !replace && !lacks_claims && !relabel; }
};

// Keeps references to its arguments.
class ReplicaRules {
 public:
  ReplicaRules(appsv1::StatefulSet set, const FindClaim& find_claim);

  bool deletes_when_scaled() const { return delete_when_scaled_; }
  // The pod with this ordinal, with its identity and its PVCs as volumes.
  Document<corev1::Pod> new_pod(const TemplateRevision& revision, std::int64_t ordinal) const;
  std::string pod_name(std::int64_t ordinal) const;
  std::string claim_name(corev1::PersistentVolumeClaim claim_template, std::int64_t ordinal) const;
  std::vector<ClaimPtr> claims(std::int64_t ordinal) const;  // those that exist
  // Whether the garbage collector will delete the PVC, because an earlier pod of this name owns it.
  bool is_stale(corev1::PersistentVolumeClaim claim, std::int64_t ordinal) const;
  // Whether another controller of the PVC keeps a Delete policy from applying.
  bool has_other_controller(corev1::PersistentVolumeClaim claim, std::int64_t ordinal) const;
  // The items of volumeClaimTemplates for which this ordinal has no PVC.
  std::vector<corev1::PersistentVolumeClaim> missing_claims(std::int64_t ordinal) const;
  ClaimDocument new_claim(corev1::PersistentVolumeClaim claim_template, std::int64_t ordinal) const;

  // For a pod that the StatefulSet keeps.
  ReplicaRepair repair(corev1::Pod pod, std::int64_t ordinal) const;
  static Document<corev1::Pod> relabeled(corev1::Pod pod, std::int64_t ordinal);
  // The pod's PVCs whose owners are wrong, corrected. The retention policy determines the owner:
  // the StatefulSet for whenDeleted=Delete, a scaled-down pod for whenScaled=Delete, otherwise
  // none. `pod` is unset if the ordinal has none. Ends with the one that exceeds `bytes`.
  std::vector<ClaimDocument> corrected_claims(corev1::Pod pod, std::int64_t ordinal,
                                              bool scaled_down, Budget& bytes) const;
  bool has_misowned_claim(corev1::Pod pod, std::int64_t ordinal, bool scaled_down) const;
  // The ordinals of those of `claims` that are of a template, and have wrong owners if they have no
  // pod.
  std::set<std::int64_t> misowned_without_pod(const std::vector<ClaimPtr>& claims) const;

 private:
  bool waits_for_deleted_claim(corev1::Pod pod, std::int64_t ordinal) const;
  std::optional<ClaimDocument> corrected(corev1::PersistentVolumeClaim claim, corev1::Pod pod,
                                         bool scaled_down) const;

  appsv1::StatefulSet set_;
  const FindClaim& find_claim_;
  ListView<corev1::PersistentVolumeClaim> templates_;
  bool delete_when_scaled_;
  bool delete_when_deleted_;
};

}  // namespace skiff::controllers
