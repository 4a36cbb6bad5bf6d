// The pure part of the PodDisruptionBudget (PDB) controller.
#pragma once

#include <map>
#include <optional>
#include <set>

#include "objects.hpp"
#include "pod_tally.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {

// The pods that one PDB selects.
class BudgetTally final : public PodTally {
 public:
  struct Owner {
    Value reference;
    std::int64_t pods = 0;
  };
  // The pods' controllers, by UID, API version, kind and name.
  using Owners = std::map<std::string, Owner>;

  BudgetTally(Value selector_spec, api::LabelSelector selector, std::vector<ObjectPtr> initial);
  BudgetTally(const BudgetTally&) = delete;

  bool applies_to(const api::Object& budget) const;
  bool selects(const ObjectPtr& pod) const { return pod && selector_.matches(pod->labels()); }
  void set(const std::string& name, const ObjectPtr& pod) override;

  std::int64_t pods() const { return std::ssize(pods_); }
  std::int64_t healthy() const { return healthy_; }
  // False for a pod that is not selected.
  bool is_healthy(const std::string& name) const;
  bool is_active(const std::string& name) const;
  const Owners& owners() const { return owners_; }
  // The names of the pods without a controller.
  const std::set<std::string>& unmanaged() const { return unmanaged_; }

 private:
  struct Selected {
    std::optional<Owners::iterator> owner;
    bool active;  // not being deleted
    bool healthy;
  };

  Value selector_spec_;
  api::LabelSelector selector_;
  std::map<std::string, Selected> pods_;
  std::int64_t healthy_ = 0;
  Owners owners_;
  std::set<std::string> unmanaged_;
};

// Returns true if the PDB depends on the desired replicas of its pods' owners.
bool needs_scale(const Value& budget);

struct BudgetPlan {
  Value status;
  std::optional<Duration> requeue_after;  // when an eviction that never happened is forgotten
};

// `scale`: how many pods the owners of `pods` want together.
BudgetPlan plan_budget(const Value& budget, const BudgetTally& pods, std::int64_t scale,
                       WallTime now);

}  // namespace skiff::controllers
