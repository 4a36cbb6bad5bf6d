// The pure part of the ReplicaSet and ReplicationController controllers: pod counts, scale-down
// order and status.
#pragma once

#include <map>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "objects.hpp"
#include "owner_tally.hpp"

namespace skiff::controllers {

using PodsPerNode = std::unordered_map<std::string, std::int64_t>;

// The fields of an active pod that decide when a scale-down takes it.
struct DeletionCandidate {
  explicit DeletionCandidate(ObjectPtr object);

  ObjectPtr pod;
  std::string_view uid;  // points into `pod`
  std::string node;
  std::optional<WallTime> ready_since;
  WallTime created;
  std::int64_t cost;
  std::int64_t restart_count;
  int phase;
  bool ready;
};

// The `count` pods of `active` that a scale-down takes first. `crowding`: how many active pods of
// the same owner run on each node; pods on crowded nodes go first. The order: unassigned, Pending
// before Unknown before Running, not ready, low controller.kubernetes.io/pod-deletion-cost, crowded
// node, ready for a shorter time, more restarts, younger; times count by their logarithm, so that
// equals are chosen among at random (KEP-2185, KEP-2255).
std::vector<ObjectPtr> pods_to_delete(std::span<const DeletionCandidate* const> active,
                                      std::size_t count, const PodsPerNode& crowding, WallTime now);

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
class ReplicaTally final : public OwnerTally {
 public:
  using OwnerTally::OwnerTally;

  void set(const std::string& name, const ObjectPtr& pod) override;

  ReplicaCounts counts(WallTime now) const;
  const PodsPerNode& pods_per_node() const { return per_node_; }
  std::vector<ObjectPtr> pods_to_delete(std::size_t count, const PodsPerNode& crowding,
                                        WallTime now) const;

 private:
  struct Replica : DeletionCandidate {
    bool fully_labeled;
    bool unscheduled;
  };

  bool has_same_inputs(const api::Object& set) const override;
  Replica replica_of(const ObjectPtr& pod) const;
  void count(const Replica& replica, std::int64_t change);

  std::map<std::string, Replica> active_;
  std::set<std::string> terminating_;
  ReplicaCounts totals_;  // `available` counts all pods in ready_since_
  std::map<WallTime, std::int64_t> ready_since_;
  PodsPerNode per_node_;
};

struct ManageFailure {
  std::string reason;  // FailedCreate, FailedDelete; "" when all went well
  std::string message;
};

// The status of `owner` now. Equal to its present one when nothing changed.
Value replica_status(const Value& owner, const ReplicaCounts& counts, const ManageFailure& failure,
                     bool with_terminating, WallTime now);

// A pod from a template, owned by `owner`, its name to be generated.
Value pod_from_template(const api::Object& owner, const Value& pod_template);

}  // namespace skiff::controllers
