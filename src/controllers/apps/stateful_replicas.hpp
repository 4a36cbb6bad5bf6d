// The rules for one pod of a StatefulSet and its PVCs (KEP-1847 PVC retention).
#pragma once

#include <functional>

#include "objects.hpp"

namespace skiff::controllers {

inline constexpr const char* kPodNameLabel = "statefulset.kubernetes.io/pod-name";

// Returns the PVC of this name in the StatefulSet's namespace, or null.
using FindClaim = std::function<ObjectPtr(const std::string& name)>;

// The N of "NAME-N", when `pod` is such a name of the set `set`. Each ordinal has only one name.
std::optional<std::int64_t> ordinal_of(std::string_view set, std::string_view pod);

// A template under the name of its ControllerRevision.
struct TemplateRevision {
  std::string name;
  Value pod_template;
};

// What is wrong with an existing pod or its PVCs.
struct ReplicaRepair {
  bool replace = false;       // the pod will never run again
  bool lacks_claims = false;  // it is pending, and a PVC does not exist
  bool relabel = false;
  std::vector<Value> claims;  // with corrected owners

  bool empty() const { return !replace && !lacks_claims && !relabel && claims.empty(); }
};

// Keeps references to its arguments.
class ReplicaRules {
 public:
  ReplicaRules(const api::Object& set, const FindClaim& find_claim);

  // The pod with this ordinal, with its identity and its PVCs as volumes.
  Value new_pod(const TemplateRevision& revision, std::int64_t ordinal) const;
  // False while one of the pod's PVCs is being deleted, or is about to be.
  bool can_create(std::int64_t ordinal) const;
  // The items of volumeClaimTemplates for which this ordinal has no PVC.
  std::vector<const Value*> missing_claims(std::int64_t ordinal) const;
  Value new_claim(const Value& claim_template, std::int64_t ordinal) const;

  // For a pod that the StatefulSet keeps.
  ReplicaRepair repair(const api::Object& pod, std::int64_t ordinal) const;
  static Value relabeled(const api::Object& pod, std::int64_t ordinal);
  // The pod's PVCs whose owners are wrong, corrected. The retention policy determines the owner:
  // the StatefulSet for whenDeleted=Delete, a scaled-down pod for whenScaled=Delete, otherwise
  // none.
  std::vector<Value> corrected_claims(const api::Object& pod, std::int64_t ordinal,
                                      bool scaled_down) const;

 private:
  std::string pod_name(std::int64_t ordinal) const;
  std::string claim_name(const Value& claim_template, std::int64_t ordinal) const;
  std::vector<ObjectPtr> claims(std::int64_t ordinal) const;
  bool waits_for_deleted_claim(const api::Object& pod, std::int64_t ordinal) const;
  std::optional<Value> corrected(const api::Object& claim, const api::Object& pod,
                                 bool scaled_down) const;

  const api::Object& set_;
  const FindClaim& find_claim_;
  std::span<const Value> templates_;
  bool delete_when_scaled_;
  bool delete_when_deleted_;
};

}  // namespace skiff::controllers
