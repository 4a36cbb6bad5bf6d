// The tallies of workloads, which own their pods and adopt or release them by their labels.
#pragma once

#include "controller_ref_manager.hpp"
#include "pod_tally.hpp"

namespace skiff::controllers {

// Limits the rate of status writes of a large workload whose reconcile is cheap.
inline constexpr Duration kMaxStatusDelay = 100ms;

// The pods that one workload controls or may adopt.
class OwnerTally : public PodTally {
 public:
  OwnerTally(ObjectPtr owner, api::LabelSelector selector, std::vector<ObjectPtr> initial)
      : PodTally(std::move(initial)), owner_(std::move(owner)), selector_(std::move(selector)) {}

  // Whether this version of the owner counts pods in the same way.
  bool applies_to(const api::Object& owner) const;

  // The version for which the tally was built. Read only the fields that applies_to() compares.
  const api::Object& owner() const { return *owner_; }
  const api::LabelSelector& selector() const { return selector_; }
  // The pods to adopt or release. They are not counted.
  std::vector<ObjectPtr> to_claim() const;

 protected:
  // Must be called by each set(). Returns true if the pod counts, and updates to_claim().
  bool keeps(const std::string& name, const ObjectPtr& pod);

 private:
  // Compares the fields of the owner that set() reads, other than its selector.
  virtual bool has_same_inputs(const api::Object& owner) const = 0;

  ObjectPtr owner_;
  api::LabelSelector selector_;
  std::map<std::string, ObjectPtr> to_claim_;
};

// One controller's OwnerTally for each of its workloads.
template <class Tally>
class OwnerTallies {
 public:
  using Ptr = std::shared_ptr<Tally>;
  using Make = std::function<Ptr(ObjectPtr owner, api::LabelSelector, std::vector<ObjectPtr> pods)>;

  // `pods` must outlive this object.
  OwnerTallies(const Env& env, std::string controller, ControllerRefManager& pods,
               Make make = make_plain)
      : pods_(pods),
        make_(std::move(make)),
        pacer_(env, std::move(controller)),
        incremental_(sees_all_changes(env)) {}

  // Starts passing changes of pods to the tallies.
  void watch() {
    pods_.informer().add_handler([this](const ObjectPtr& previous, const ObjectPtr& current) {
      if (tallies_.empty()) return;
      if (previous) record(*previous, current);
      if (current) record(*current, current);
    });
  }

  // Returns the tally once it reflects the cache. Fails if the owner's selector is invalid.
  Task<Result<Ptr>> current(ObjectPtr owner) {
    Ptr tally = find(owner->key());
    if (!incremental_ || !tally || !tally->applies_to(*owner)) {
      SKIFF_CO_TRY(api::LabelSelector selector, pods_.selector_of(*owner));
      tally = make_(owner, std::move(selector), pods_.candidates(*owner));
      tallies_.insert_or_assign(owner->key(), tally);
    }
    co_await tally->catch_up(&pacer_);
    co_return tally;
  }

  // Also adopts and releases pods. If it adopts any, the result is a copy that includes them,
  // because the original must not get ahead of the cache.
  Task<Result<Ptr>> claimed(ObjectPtr owner, Outcome* outcome) {
    SKIFF_CO_TRY(const Ptr tally, co_await current(owner));
    std::vector<ObjectPtr> candidates = tally->to_claim();
    if (candidates.empty()) co_return tally;
    const auto copy = std::make_shared<Tally>(*tally);
    SKIFF_CO_TRY(const std::vector<ObjectPtr> adopted,
                 co_await pods_.claim(owner, tally->selector(), std::move(candidates), outcome));
    for (const ObjectPtr& pod : adopted) {
      copy->set(pod->name(), pod);
      if (pacer_.examine()) co_await yield();
    }
    co_return copy;
  }

  // Null if the owner has not been reconciled.
  Ptr find(const NamespacedName& owner) const {
    const auto found = tallies_.find(owner);
    return found == tallies_.end() ? nullptr : found->second;
  }
  void erase(const NamespacedName& owner) { tallies_.erase(owner); }
  ScanPacer& pacer() { return pacer_; }

 private:
  static Ptr make_plain(ObjectPtr owner, api::LabelSelector selector, std::vector<ObjectPtr> pods) {
    return std::make_shared<Tally>(std::move(owner), std::move(selector), std::move(pods));
  }

  // Passes `current` to each owner that controls or may adopt `version` of the same pod.
  void record(const api::Object& version, const ObjectPtr& current) {
    if (const Value* owner = api::controller_of(version.root())) {
      const Ptr tally = find({version.ns(), (*owner)["name"].as_string()});
      if (tally && is_controller_of(tally->owner(), version))
        tally->record(version.name(), current);
      return;
    }
    for (auto at = tallies_.lower_bound({version.ns(), ""});
         at != tallies_.end() && at->first.ns == version.ns(); ++at) {
      Tally& tally = *at->second;
      if (tally.selector().matches(version.labels())) tally.record(version.name(), current);
    }
  }

  ControllerRefManager& pods_;
  Make make_;
  ScanPacer pacer_;
  const bool incremental_;
  std::map<NamespacedName, Ptr> tallies_;
};

}  // namespace skiff::controllers
