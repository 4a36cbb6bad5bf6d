// The scheduling queue: the active queue, ordered by priority and arrival; the backoff queue; and
// the unschedulable pods, which wait for a cluster event.
#pragma once

#include <array>
#include <functional>
#include <set>
#include <string>
#include <unordered_map>
#include <unordered_set>

#include "skiff/controlplane/scheduler/plugin.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::scheduler {

class SchedulingQueue {
 public:
  // Back-off grows from `initial_backoff` to `max_backoff`, doubling.
  explicit SchedulingQueue(Env env, Duration initial_backoff = std::chrono::seconds(1),
                           Duration max_backoff = std::chrono::seconds(10));

  // Call before the first pod is added. Null sorts by priority.
  void sort_by(const QueueSortPlugin* plugin) { active_queue_ = ActiveQueue(Order{plugin}); }

  // An unschedulable pod is requeued only if its spec, labels, annotations or deletion changed, and
  // so not by the scheduler's own status updates.
  void add_or_update(PodInfoPtr pod);
  void remove(const std::string& uid);

  // Returns up to `limit` active pods in order. Each is in flight until done(),
  // add_unschedulable(), retry_after_backoff() or remove().
  std::vector<PodInfoPtr> pop(std::size_t limit);
  void done(const std::string& uid);
  // The pod waits for its backoff and for an event in `retry_on`, which may have occurred while it
  // was in flight. As upstream, it waits five minutes at most, since not every change is an event.
  void add_unschedulable(const std::string& uid, ClusterEvents retry_on = cluster_event::all);
  // For a transient error: the pod waits for its backoff only.
  void retry_after_backoff(const std::string& uid);
  // The pod has a node and waits for its PVCs. That is no failure, so its backoff does not grow.
  void wait_for_volumes(const std::string& uid);
  // Whether nothing but the end of those five minutes has led to the pod's current attempt.
  bool is_resync(const std::string& uid) const;

  // Requeues the pods that this cluster event may help, filtered by `may_fit` if set. The cost is
  // proportional to the number of pods that wait for the event.
  void move_to_active_or_backoff(ClusterEvents events,
                                 const std::function<bool(const PodInfo&)>& may_fit = {});
  // The same for cluster_event::storage and the users of one PVC.
  void move_pvc_users(const std::string& ns, const std::string& claim);
  // The same for one pod, whichever events it waits for.
  void requeue_pod(const std::string& uid);
  // This pod has lost the node that it was assumed on, which is an event only for the others.
  void on_node_released(const std::string& uid);

  // Waits until pop() has something. Ends only by cancellation.
  Task<void> wait();

  struct Elapsed {
    Duration attempt;  // since the pod was last popped
    Duration total;    // since it was first popped
    Duration volumes;  // since it began to wait for its volumes
  };
  // Returns nullopt unless the pod is in flight.
  std::optional<Elapsed> elapsed(const std::string& uid) const;

  std::size_t size() const noexcept { return entries_.size(); }
  bool contains(const std::string& uid) const { return entries_.contains(uid); }

 private:
  enum class SubQueue : std::uint8_t { active, backoff, unschedulable, in_flight };
  struct Entry {
    PodInfoPtr pod;
    SubQueue sub_queue = SubQueue::active;
    int rejections = 0;
    int errors = 0;  // since the last rejection
    std::optional<TimePoint> volumes_since;
    std::optional<std::uint64_t> events_at_resync;
    TimePoint backoff_expiry{};
    TimePoint retry_at{};  // backoff, unschedulable: its time in retries_
    TimePoint popped_at{};
    std::optional<TimePoint> first_popped_at;
    std::uint64_t arrival = 0;
    ClusterEvents retry_on = 0;       // unschedulable: its sets in unschedulable_pods_
    std::uint64_t events_at_pop = 0;  // in flight: event_count_ when it was popped
    bool requeue = false;             // in flight: needs no event to be retried
  };
  struct Order {
    const QueueSortPlugin* plugin;
    bool operator()(const Entry* one, const Entry* other) const;
  };
  using ActiveQueue = std::set<Entry*, Order>;
  static constexpr std::size_t kEventKinds = 10;  // bits of ClusterEvents
  // Puts a pod that is in flight behind the others of its priority. Returns null for other pods.
  Entry* end_attempt(const std::string& uid);
  void wait_for_event(Entry& e, ClusterEvents retry_on);
  void leave_sub_queue(Entry& e);
  void activate(Entry& e);
  void schedule_retry(Entry& e, TimePoint at);
  void record_event(ClusterEvents events);
  void activate_or_back_off(Entry& e);
  void activate_due();
  bool missed_event(const Entry& e, ClusterEvents retry_on) const;

  Env env_;
  Backoff backoff_;
  std::unordered_map<std::string, Entry> entries_;  // by uid
  ActiveQueue active_queue_{Order{nullptr}};
  std::set<std::pair<TimePoint, std::string>> retries_;
  std::array<std::unordered_set<std::string>, kEventKinds> unschedulable_pods_;  // by event
  // The namespace, PVC and UID of the pods that wait for cluster_event::storage.
  std::set<std::array<std::string, 3>> unschedulable_by_pvc_;
  std::array<std::uint64_t, kEventKinds> last_event_{};
  std::uint64_t event_count_ = 0;
  std::uint64_t arrivals_ = 0;
  Signal changed_;
};

}  // namespace skiff::scheduler
