// The controller reconcile loop: a work queue, one reconcile at a time per key, retries with
// backoff.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/client/informer.hpp"
#include "skiff/api/view.hpp"

namespace skiff::client {

// How often controllers and the scheduler look at what is pending, in case they have missed a
// wake-up. It is a bug if that finds work, so the simulation fails on report_missed_wake_up().
inline constexpr Duration kResyncInterval = std::chrono::minutes(5);
inline constexpr const char* kMissedWakeUpsMetric = "skiff_missed_wakeups_total";
void report_missed_wake_up(Env env, std::string_view component, const api::NamespacedName& key);

// Deduplicating, delayed, rate-limited queue of keys. A key being processed that is added again is
// handed out again after done(). Bounded by the number of distinct keys. A task waiting in get()
// also runs the timer for delayed keys, so an idle queue owns one timer at most, and none when
// nothing is delayed.
class WorkQueue {
 public:
  WorkQueue(Env env, std::string name);
  ~WorkQueue();
  void add(api::NamespacedName key);
  void add_after(api::NamespacedName key, Duration delay);
  void add_rate_limited(api::NamespacedName key);  // 5 ms doubling to 1000 s, as upstream
  void forget(const api::NamespacedName& key);     // resets the back-off
  Task<std::optional<api::NamespacedName>> get();  // empty once shut down
  void done(const api::NamespacedName& key);
  // Adds a key for which nothing is known to have changed.
  void resync(const api::NamespacedName& key);
  // Between get() and done(): whether nothing but resync() has asked for the key, even for later.
  bool is_resync(const api::NamespacedName& key) const;
  void shut_down();
  std::size_t size() const noexcept;

 private:
  struct State;
  std::shared_ptr<State> state_;
};

// The writes that a reconcile made, and when to requeue. The key is not processed again until the
// named caches reflect those writes, so a reconcile always reads its own writes. This replaces
// upstream's controller expectations.
class Outcome {
 public:
  std::optional<Duration> requeue_after;
  // The key waits for other objects to change. It is reconciled again within kResyncInterval.
  bool pending = false;
  // An error that occurred after some writes succeeded. The key is retried with backoff once those
  // writes are visible. Returning the Error instead of an Outcome would lose that guarantee.
  std::optional<Error> retry;

  // Records `written`, the result of a create, update or patch. `cache` is the informer that will
  // observe it; if its selectors exclude the object, the key is delayed for 30 s.
  void wrote(const Informer& cache, const api::Object& written);
  // Records a deletion; `removed` is the object's prior state. The key is delayed until `cache`
  // shows the object as terminating, gone, or replaced by one with another UID.
  void removed(const Informer& cache, const api::Object& removed);
  // Whether every cache shows every write.
  bool observed() const;
  bool empty() const noexcept { return writes_.empty(); }
  // Equal for two outcomes that wrote the same content, in any order.
  std::uint64_t fingerprint() const noexcept { return fingerprint_; }
  // Calls `visit` for every cache waited for (perhaps repeatedly).
  void for_each_cache(const std::function<void(const Informer&)>& visit) const;

 private:
  struct Written {
    const Informer* cache;
    std::int64_t revision;    // reached(revision); 0 for a removal
    api::NamespacedName key;  // removals only
    std::string uid;
  };
  std::vector<Written> writes_;
  std::uint64_t fingerprint_ = 0;
};

class Reconciler {
 public:
  virtual ~Reconciler() = default;
  virtual std::string_view name() const = 0;
  // Registers the informer handlers that enqueue keys. Called once before start.
  virtual void watch(WorkQueue& queue) = 0;
  virtual Task<Result<Outcome>> reconcile(api::NamespacedName key) = 0;
};

struct LoopOptions {
  std::size_t workers = 4;  // keys in progress at once
};

// Calls reconciler.watch() at once, then spawns the loop's tasks in `group`: they wait until every
// informer of `informers` has synced and end when the group is cancelled. `reconciler` and
// `informers` outlive the group. A failed reconcile is tried again with the queue's back-off.
// A key that does not converge is rate-limited and reported (docs/reference/limits.md).
void run_reconciler(Env env, TaskGroup& group, Reconciler& reconciler, InformerFactory& informers,
                    LoopOptions options = {});

// metadata.resourceVersion as a number; 0 when absent.
std::int64_t revision_of(const api::Object& object);

// Records Kubernetes Events (core/v1 Event) about objects: correlated and counted like upstream's
// recorder (same event within 10 minutes bumps count), spam-limited, written in batches, and
// dropped rather than blocking the caller.
class EventRecorder {
 public:
  EventRecorder(Env env, Client& client, std::string component, std::string host = "");
  ~EventRecorder();
  void start(TaskGroup& group);
  void event(const api::Object& object, std::string_view type, std::string_view reason,
             std::string message, std::string_view field_path = "");
  void event(const Value& object, std::string_view type, std::string_view reason,
             std::string message, std::string_view field_path = "");
  void event(api::ObjectView object, std::string_view type, std::string_view reason,
             std::string message, std::string_view field_path = "") {
    event(object.json(), type, reason, std::move(message), field_path);
  }

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff::client
