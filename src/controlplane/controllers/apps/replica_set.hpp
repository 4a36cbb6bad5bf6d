// The pure part of the ReplicaSet and ReplicationController controllers: pod counts, scale-down
// order and status.
//
// As upstream, a ReplicationController is handled as a ReplicaSet. It has the same fields, except
// that its selector is a map and that its status lacks terminatingReplicas.
#pragma once

#include <map>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "objects.hpp"
#include "owner_tally.hpp"
#include "skiff/api/editors/apps.hpp"

namespace skiff::controllers {

namespace appsv1 = api::appsv1;

using PodsPerNode = std::unordered_map<std::string, std::int64_t>;

// The fields of an active pod that decide when a scale-down deletes it.
struct DeletionCandidate {
  explicit DeletionCandidate(PodPtr object);

  PodPtr pod;
  std::string_view uid;  // points into `pod`
  std::string node;
  std::optional<WallTime> ready_since;
  WallTime created;
  std::int64_t cost;
  std::int64_t restart_count;  // the highest of a main container
  std::int64_t sidecar_restart_count;
  int phase;
  bool ready;
};

// The `count` pods of `active` with the lowest `rank_of(const DeletionCandidate&)`. Ties are broken
// by UID, which is random.
template <class RankOf>
std::vector<PodPtr> lowest_ranked(std::span<const DeletionCandidate* const> active,
                                  std::size_t count, RankOf rank_of) {
  using Rank = std::pair<decltype(rank_of(*active[0])), std::string_view>;
  std::vector<std::pair<Rank, const DeletionCandidate*>> ranked;
  ranked.reserve(active.size());
  for (const DeletionCandidate* pod : active)
    ranked.emplace_back(Rank(rank_of(*pod), pod->uid), pod);
  if (count < ranked.size()) {
    const auto end = ranked.begin() + static_cast<std::ptrdiff_t>(count);
    std::partial_sort(ranked.begin(), end, ranked.end());
    ranked.erase(end, ranked.end());
  }
  std::vector<PodPtr> out;
  for (const auto& [rank, candidate] : ranked) out.push_back(candidate->pod);
  return out;
}

struct ReplicaCounts {
  std::int64_t replicas = 0;
  std::int64_t fully_labeled = 0;
  std::int64_t ready = 0;
  std::int64_t available = 0;
  std::int64_t terminating = 0;
  std::int64_t unscheduled = 0;
  std::optional<Duration> next_available;  // when the next ready pod becomes available
  bool operator==(const ReplicaCounts&) const = default;
};

// The pods of one ReplicaSet. Only active pods are adopted or released.
class ReplicaTally final : public OwnerTally<appsv1::ReplicaSet> {
 public:
  using OwnerTally::OwnerTally;

  void set(const std::string& name, const PodPtr& pod) override;

  ReplicaCounts counts(WallTime now) const;
  const PodsPerNode& pods_per_node() const { return per_node_; }
  // The `count` pods that a scale-down deletes first. `related`: how many active pods of the same
  // Deployment run on each node. The order: unassigned, Pending before Unknown before Running, not
  // ready, low pod-deletion-cost, more related pods on the node, ready for a shorter time, more
  // restarts, younger. Times are compared by their logarithm (KEP-2185, KEP-2255).
  std::vector<PodPtr> pods_to_delete(std::size_t count, const PodsPerNode& related,
                                     WallTime now) const;

 private:
  struct Replica : DeletionCandidate {
    bool fully_labeled;
    bool unscheduled;
  };

  bool has_same_inputs(appsv1::ReplicaSet set) const override;
  Replica replica_of(const PodPtr& pod) const;
  void count(const Replica& replica, std::int64_t change);

  std::map<std::string, Replica> active_;
  std::set<std::string> terminating_;
  ReplicaCounts totals_;  // `available` counts all pods in ready_since_
  std::map<WallTime, std::int64_t> ready_since_;
  PodsPerNode per_node_;
};

struct ReplicaFailure {
  std::string reason;  // FailedCreate, FailedDelete; "" if there was no failure
  std::string message;
};

// The new status of `set`. Equal to its current one if nothing changed.
Document<appsv1::ReplicaSetStatus> replica_status(appsv1::ReplicaSet set,
                                                  const ReplicaCounts& counts,
                                                  const ReplicaFailure& failure,
                                                  bool with_terminating, WallTime now);

// A pod from a template, owned by `owner`, with a generated name.
Document<corev1::Pod> pod_from_template(api::ObjectView owner,
                                        corev1::PodTemplateSpec pod_template);

}  // namespace skiff::controllers
