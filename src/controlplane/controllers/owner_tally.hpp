// The tallies of workloads, which own their pods and adopt or release them by their labels.
#pragma once

#include "controller_ref_manager.hpp"
#include "pod_tally.hpp"

namespace skiff::controllers {

// Limits the rate of status writes of a large workload whose reconcile is cheap.
inline constexpr Duration kMaxStatusDelay = 100ms;

// The pods that one workload controls or may adopt.
template <class Kind>
class OwnerTally : public PodTally {
 public:
  using Owner = Kind;

  OwnerTally(Ptr<Owner> owner, api::LabelSelector selector, std::vector<PodPtr> initial)
      : PodTally(std::move(initial)), owner_(std::move(owner)), selector_(std::move(selector)) {}

  // Whether this version of the owner counts pods in the same way.
  bool applies_to(Owner owner) const {
    return owner.uid() == owner_->uid() && owner.deleting() == owner_->deleting() &&
           owner.spec().selector() == owner_->spec().selector() && has_same_inputs(owner);
  }

  // A version that the tally applies to. Read only the fields that applies_to() compares, and keep
  // no view of it.
  Owner owner() const { return *owner_; }
  void set_owner(Ptr<Owner> owner) { owner_ = std::move(owner); }
  const api::LabelSelector& selector() const { return selector_; }
  // The pods to adopt or release. They are not counted.
  std::vector<PodPtr> to_claim() const {
    std::vector<PodPtr> pods;
    for (const auto& [name, pod] : to_claim_) pods.push_back(pod);
    return pods;
  }

 protected:
  // Must be called by each set(). Returns true if the pod counts, and updates to_claim().
  // A pod that is not `eligible` is treated as if its labels did not match.
  bool classify(const std::string& name, const PodPtr& pod, bool eligible = true) {
    const bool matches = pod && eligible && selector_.matches(pod->labels().json());
    const ClaimAction action = pod ? claim_action(*owner_, *pod, matches) : ClaimAction::ignore;
    if (action == ClaimAction::adopt || action == ClaimAction::release) {
      to_claim_.insert_or_assign(name, pod);
    } else {
      to_claim_.erase(name);
    }
    return action == ClaimAction::keep;
  }

 private:
  // Compares the fields of the owner that set() reads, other than its selector.
  virtual bool has_same_inputs(Owner owner) const = 0;

  Ptr<Owner> owner_;
  api::LabelSelector selector_;
  std::map<std::string, PodPtr> to_claim_;
};

// One controller's OwnerTally for each of its workloads.
template <class Tally>
class OwnerTallies {
 public:
  using OwnerPtr = Ptr<typename Tally::Owner>;
  using TallyPtr = std::shared_ptr<Tally>;
  using Factory =
      std::function<TallyPtr(OwnerPtr owner, api::LabelSelector, std::vector<PodPtr> pods)>;

  // `pods` must outlive this object.
  OwnerTallies(LoopController& loop, const CachedResource<typename Tally::Owner>& owners,
               ControllerRefManager<corev1::Pod>& pods, Factory make = construct)
      : pods_(pods),
        make_(std::move(make)),
        examined_(examined_objects(loop.context().env, std::string(loop.name()))),
        incremental_(sees_all_changes(loop.context().env)) {
    loop.on_change(pods.resource(), [this](const PodPtr& previous, const PodPtr& current) {
      if (tallies_.empty()) return;
      if (previous) record(*previous, current);
      if (current) record(*current, current);
    });
    // A replaced version takes as much memory as the current one, so no tally keeps it.
    loop.on_change(owners, [this](const OwnerPtr&, const OwnerPtr& current) {
      const TallyPtr tally = current ? find(current->key()) : nullptr;
      if (!tally) return;
      if (!tally->applies_to(*current)) return erase(current->key());
      tally->set_owner(current);
    });
  }

  // Returns the tally, which reflects the cache. Fails if the owner's selector is invalid.
  Result<TallyPtr> current(OwnerPtr owner) {
    TallyPtr tally = find(owner->key());
    if (!incremental_ || !tally || !tally->applies_to(*owner)) {
      SKIFF_TRY(api::LabelSelector selector, pods_.selector_of(*owner));
      tally = make_(owner, std::move(selector), pods_.candidates(*owner));
      tallies_.insert_or_assign(owner->key(), tally);
    }
    tally->catch_up(examined_);
    return tally;
  }

  // Also adopts and releases pods. The result is then a copy that includes the adopted ones,
  // because the original must not get ahead of the cache.
  Task<Result<TallyPtr>> claim_pods(OwnerPtr owner, Outcome* outcome) {
    SKIFF_CO_TRY(const TallyPtr tally, current(owner));
    const std::vector<PodPtr> candidates = tally->to_claim();
    if (candidates.empty()) co_return tally;
    const auto copy = std::make_shared<Tally>(*tally);
    SKIFF_CO_TRY(const std::vector<PodPtr> adopted,
                 co_await pods_.adopt_or_release(owner, candidates, outcome));
    for (const PodPtr& pod : adopted) copy->set(pod->name(), pod);
    examined_.add(adopted.size());
    co_return copy;
  }

  // Null if the owner has not been reconciled.
  TallyPtr find(const NamespacedName& owner) const {
    const auto found = tallies_.find(owner);
    return found == tallies_.end() ? nullptr : found->second;
  }
  void erase(const NamespacedName& owner) { tallies_.erase(owner); }
  metrics::Counter& examined() { return examined_; }

 private:
  static TallyPtr construct(OwnerPtr owner, api::LabelSelector selector, std::vector<PodPtr> pods) {
    return std::make_shared<Tally>(std::move(owner), std::move(selector), std::move(pods));
  }

  // Passes `current` to each owner that controls or may adopt `version` of the same pod.
  void record(corev1::Pod version, const PodPtr& current) {
    if (const metav1::OwnerReference owner = api::controller_of(version); owner.is_set()) {
      const TallyPtr tally = find({version.ns(), owner.name()});
      if (tally && is_controller_of(tally->owner(), version))
        tally->record(version.name(), current);
      return;
    }
    for (auto at = tallies_.lower_bound({version.ns(), ""});
         at != tallies_.end() && at->first.ns == version.ns(); ++at) {
      Tally& tally = *at->second;
      if (tally.selector().matches(version.labels().json())) tally.record(version.name(), current);
    }
  }

  ControllerRefManager<corev1::Pod>& pods_;
  Factory make_;
  metrics::Counter& examined_;
  const bool incremental_;
  std::map<NamespacedName, TallyPtr> tallies_;
};

}  // namespace skiff::controllers
