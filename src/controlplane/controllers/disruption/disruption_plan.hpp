// The pure part of the PodDisruptionBudget (PDB) controller.
#pragma once

#include <array>
#include <map>
#include <optional>
#include <set>

#include "objects.hpp"
#include "pod_tally.hpp"
#include "skiff/api/editors/policy.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {

namespace policyv1 = api::policyv1;

// The pods that one PDB selects.
class BudgetTally final : public PodTally {
 public:
  struct Owner {
    Document<metav1::OwnerReference> reference;
    std::int64_t pods = 0;
  };
  // The pods' controllers, by UID, API version, kind and name.
  using Owners = std::map<std::array<std::string, 4>, Owner>;

  BudgetTally(metav1::LabelSelector selector_spec, api::LabelSelector selector,
              std::vector<PodPtr> initial);
  BudgetTally(const BudgetTally&) = delete;

  bool applies_to(policyv1::PodDisruptionBudget budget) const;
  bool selects(const PodPtr& pod) const { return pod && selector_.matches(pod->labels().json()); }
  void set(const std::string& name, const PodPtr& pod) override;

  std::int64_t pods() const { return std::ssize(pods_); }
  std::int64_t healthy() const { return healthy_; }
  // False for a pod that is not selected.
  bool is_healthy(const std::string& name) const;
  bool is_active(const std::string& name) const;
  const Owners& owners() const { return owners_; }
  // The name of the first pod with this controller, or "".
  std::string pod_of(const std::string& owner_uid) const;
  // The names of the pods without a controller.
  const std::set<std::string>& unmanaged() const { return unmanaged_; }

 private:
  struct Selected {
    std::optional<Owners::iterator> owner;
    bool active;  // not being deleted
    bool healthy;
  };

  Document<metav1::LabelSelector> selector_spec_;
  api::LabelSelector selector_;
  std::map<std::string, Selected> pods_;
  std::int64_t healthy_ = 0;
  Owners owners_;
  std::set<std::string> unmanaged_;
};

// Returns true if the PDB depends on the desired replicas of its pods' owners.
bool needs_scale(policyv1::PodDisruptionBudget budget);

struct BudgetPlan {
  Document<policyv1::PodDisruptionBudgetStatus> status;
  std::optional<Duration> requeue_after;
  std::vector<std::string> not_deleted;  // pods whose eviction was granted and has timed out
};

// `scale`: the sum of the desired replicas of the owners of `pods`. If it is unknown, the counts
// stay and no eviction is allowed.
BudgetPlan plan_budget(policyv1::PodDisruptionBudget budget, const BudgetTally& pods,
                       const Result<std::int64_t>& scale, WallTime now);

}  // namespace skiff::controllers
