// Indexes the pods of one StatefulSet by ordinal, so that a plan examines only those it changes.
#pragma once

#include <map>
#include <set>

#include "apps/stateful_replicas.hpp"
#include "index_set.hpp"
#include "owner_tally.hpp"

namespace skiff::controllers {

using OrdinalsByRevision = std::map<std::string, std::set<std::int64_t>>;

// Stays valid when the StatefulSet is scaled or gets a new template. When a PVC changes, its pod
// must be passed to record() again.
class StatefulTally final : public OwnerTally<appsv1::StatefulSet> {
 public:
  struct Counts {
    std::int64_t pods = 0;
    std::int64_t ready = 0;
    std::int64_t available = 0;  // including terminating pods
    std::int64_t unscheduled = 0;
  };

  StatefulTally(Ptr<appsv1::StatefulSet> set, api::LabelSelector selector, std::vector<PodPtr> pods,
                FindClaim find_claim);

  void set(const std::string& name, const PodPtr& pod) override;
  // Decides which pods count as available. Returns the time until the next one does.
  std::optional<Duration> update_availability(std::chrono::seconds min_ready, WallTime now);

  const FindClaim& find_claim() const { return find_claim_; }
  const Counts& counts() const { return counts_; }
  // Requires present().contains(ordinal).
  const PodPtr& pod(std::int64_t ordinal) const { return members_.at(ordinal).pod; }
  const IndexSet& present() const { return present_; }
  const IndexSet& available() const { return available_; }  // without terminating pods
  // The pods with a ReplicaRepair.
  const std::set<std::int64_t>& to_repair() const { return to_repair_; }
  // The pods whose PVCs need other owners if the pod is kept, and if it is scaled down.
  const std::set<std::int64_t>& misowned_if_kept() const { return misowned_if_kept_; }
  const std::set<std::int64_t>& misowned_if_removed() const { return misowned_if_removed_; }

  bool has_revision(const std::string& revision) const { return revisions_.contains(revision); }
  // These two leave out terminating pods.
  std::int64_t count_at_revision(const std::string& revision) const;
  // The `count` highest ordinals in [first, end), in descending order. Skips the pods of
  // `except_revision` unless that is null.
  std::vector<std::int64_t> highest(std::int64_t first, std::int64_t end, std::size_t count,
                                    const std::string* except_revision) const;
  // The same, of the pods that are not available.
  std::vector<std::int64_t> highest_unavailable(std::int64_t first, std::int64_t end,
                                                std::size_t count,
                                                const std::string* except_revision) const;

 private:
  struct Member {
    PodPtr pod;
    std::optional<WallTime> ready_since;  // WallTime::max() if it is ready since an unknown time
    bool terminating;
  };

  bool has_same_inputs(appsv1::StatefulSet set) const override;
  void count(std::int64_t ordinal, const Member& member, std::int64_t change);
  void count_available(std::int64_t ordinal, const Member& member, std::int64_t change);

  FindClaim find_claim_;
  std::map<std::int64_t, Member> members_;
  Counts counts_;
  IndexSet present_;
  IndexSet available_;
  std::set<std::pair<WallTime, std::int64_t>> ready_since_;
  WallTime cutoff_ = WallTime::max();  // a pod is available if it has been ready since then
  std::set<std::int64_t> to_repair_;
  std::set<std::int64_t> misowned_if_kept_;
  std::set<std::int64_t> misowned_if_removed_;
  std::map<std::string, std::int64_t> revisions_;
  OrdinalsByRevision live_by_revision_;
  OrdinalsByRevision unavailable_by_revision_;  // without terminating pods
};

}  // namespace skiff::controllers
