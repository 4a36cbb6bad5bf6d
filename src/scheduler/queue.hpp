// The scheduling queue: active pods by priority and arrival, pods in backoff, and unschedulable
// pods that wait for a cluster event.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <unordered_map>
#include <unordered_set>

#include "skiff/base/env.hpp"
#include "skiff/scheduler/plugin.hpp"

namespace skiff::scheduler {

class SchedulingQueue {
 public:
  // Back-off grows from `initial_backoff` to `max_backoff`, doubling.
  explicit SchedulingQueue(Env env, Duration initial_backoff = std::chrono::seconds(1),
                           Duration max_backoff = std::chrono::seconds(10));

  // Before the first pod comes. Null: by priority.
  void sort_by(const QueueSortPlugin* plugin) { active_ = Active(Order{plugin}); }

  // A new or changed pending pod. One that was found unschedulable becomes active again only if its
  // spec, labels or annotations changed: its own status updates must not wake it.
  void set(PodInfoPtr pod);
  void remove(const std::string& uid);

  // Up to `limit` active pods in order; they are in flight until done(), failed() or remove().
  std::vector<PodInfoPtr> pop(std::size_t limit);
  void done(const std::string& uid);
  // Requeues a pod that did not fit or could not be bound. It waits for its backoff and an event in
  // `retry_on`, which may have occurred while it was in flight. With `retry` (a transient error),
  // the backoff is enough.
  void failed(const std::string& uid, bool retry, Changes retry_on = change::any);

  // Requeues the pods that this cluster event may help, filtered by `may_fit` if set. The cost is
  // proportional to their number.
  void wake(Changes what, const std::function<bool(const PodInfo&)>& may_fit = {});
  // Like wake(change::storage), for the users of one PVC. The cost is proportional to their number.
  void wake_users_of(const std::string& ns, const std::string& claim);
  void requeue_all() { wake(change::any); }
  // One pod, whatever it waits for.
  void requeue_pod(const std::string& uid);

  // Waits until pop() has something. Ends only by cancellation.
  Task<void> wait();

  struct Elapsed {
    Duration attempt;  // since the pod was last popped
    Duration total;    // since it was first popped
  };
  // Returns nullopt unless the pod is in flight.
  std::optional<Elapsed> elapsed(const std::string& uid) const;

  std::size_t waiting() const noexcept { return entries_.size(); }
  bool holds(const std::string& uid) const { return entries_.contains(uid); }

 private:
  enum class SubQueue : std::uint8_t { active, backoff, unschedulable, in_flight };
  struct Entry {
    PodInfoPtr pod;
    SubQueue place = SubQueue::active;
    int attempts = 0;
    TimePoint ready_at{};
    TimePoint popped_at{};
    std::optional<TimePoint> first_popped_at;
    std::uint64_t arrival = 0;
    Changes retry_on = 0;        // unschedulable: it stands in these lists of waiting_
    std::uint64_t taken_at = 0;  // in flight: number of the last change before it was taken
    bool woken = false;          // in flight: it changed itself
  };
  struct Order {
    const QueueSortPlugin* plugin;
    bool operator()(const Entry* one, const Entry* other) const;
  };
  using Active = std::set<Entry*, Order>;
  static constexpr std::size_t kKinds = 10;  // of changes
  void leave(Entry& e);
  void activate(Entry& e);
  void record_change(Changes what);
  void back_off(Entry& e);
  void promote_due();
  bool missed_event(const Entry& e, Changes retry_on) const;

  Env env_;
  Duration initial_backoff_;
  Duration max_backoff_;
  std::unordered_map<std::string, Entry> entries_;  // by uid
  Active active_{Order{nullptr}};
  std::set<std::pair<TimePoint, std::string>> backoff_;
  std::array<std::unordered_set<std::string>, kKinds> waiting_;  // by kind of change
  // The namespace, PVC and UID of the pods that wait for change::storage.
  std::set<std::array<std::string, 3>> waiting_by_claim_;
  std::array<std::uint64_t, kKinds> last_change_{};
  std::uint64_t changes_ = 0;
  std::uint64_t arrivals_ = 0;
  Signal changed_;
};

}  // namespace skiff::scheduler
