// The rate-limited work queue (upstream: workqueue).
#include <set>

#include "skiff/api/client/reconcile.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "wait.hpp"

namespace skiff::client {
namespace {

constexpr Backoff kRetryBackoff(5ms, 1000s);
// Upstream's limit for all retries of a queue: 10 per second after a burst of 100. Here each
// namespace has its own, and it spares the first retries, which usually follow a stale read.
constexpr Duration kRetryInterval = 100ms;
constexpr int kRetryBurst = 100;
constexpr unsigned kUnlimitedRetries = 2;
constexpr Duration kClockStep = 1s;  // smaller steps of the wall clock are ignored

// The names upstream's workqueue exports, so that existing dashboards read them.
struct Metrics {
  metrics::Gauge* depth = nullptr;
  metrics::Counter* adds = nullptr;
  metrics::Counter* retries = nullptr;
  metrics::Histogram* wait = nullptr;
  metrics::Histogram* work = nullptr;

  Metrics(metrics::Registry* registry, const std::string& name) {
    if (registry == nullptr) return;
    const std::vector<std::string> labels{"name"};
    const std::vector<double> bounds{1e-5, 1e-4, 1e-3, 1e-2, 0.1, 1, 10};
    depth = &registry->gauge("workqueue_depth", "Number of keys waiting in the work queue.", labels,
                             {name});
    adds = &registry->counter("workqueue_adds_total", "Number of keys added to the work queue.",
                              labels, {name});
    retries = &registry->counter("workqueue_retries_total", "Number of keys requeued with backoff.",
                                 labels, {name});
    wait = &registry->histogram("workqueue_queue_duration_seconds",
                                "Time in seconds that a key waits in the work queue.", bounds,
                                labels, {name});
    work = &registry->histogram("workqueue_work_duration_seconds",
                                "Time in seconds spent processing a key.", bounds, labels, {name});
  }
};

double seconds(Duration d) { return std::chrono::duration<double>(d).count(); }

}  // namespace

struct WorkQueue::State {
  State(Env e, const std::string& name) : env(e), metrics(e.metrics, name), changed(e.executor) {}

  using Key = api::NamespacedName;
  struct Waiting {
    Key key;
    TimePoint since;
  };

  Env env;
  Metrics metrics;
  ChangeCounter changed;
  std::deque<Waiting> ready;
  std::set<Key> dirty;                      // to be handed out, now or after done()
  std::map<Key, TimePoint> processing;      // handed out, since when
  std::map<Key, TimePoint> delayed;         // earliest ready time per key
  std::set<std::pair<TimePoint, Key>> due;  // the same by time
  std::map<Key, unsigned> failures;
  std::map<std::string, TimePoint> last_retry_slot;  // of the namespaces in `failures`
  std::set<Key> resyncs;
  bool has_timer_waiter = false;  // a task in get() sleeps until the first of `due`
  bool shut_down = false;
  Duration wall_offset{};  // wall time minus monotonic time when the delays were computed

  void add(Key key) {
    resyncs.erase(key);
    if (shut_down || !dirty.insert(key).second) return;
    if (metrics.adds != nullptr) metrics.adds->add();
    if (processing.contains(key)) return;
    push(std::move(key));
  }
  void push(Key key) {
    ready.push_back({std::move(key), env.clock->now()});
    if (metrics.depth != nullptr) metrics.depth->set(static_cast<double>(ready.size()));
    changed.notify();
  }
  void add_at(const Key& key, TimePoint when) {
    resyncs.erase(key);
    if (shut_down) return;
    if (due.empty()) wall_offset = current_wall_offset();
    const auto it = delayed.find(key);
    if (it != delayed.end()) {
      if (it->second <= when) return;
      due.erase({it->second, key});
    }
    delayed[key] = when;
    due.emplace(when, key);
    if (due.begin()->second == key) changed.notify();  // the task with the timer must wake earlier
  }
  // Returns the time until the namespace's next free slot, which is negative within a burst.
  Duration take_retry_slot(const std::string& ns) {
    const TimePoint now = env.clock->now();
    const TimePoint earliest = now - kRetryBurst * kRetryInterval;
    TimePoint& slot = last_retry_slot.try_emplace(ns, earliest).first->second;
    // A key that fails again before its retry takes another slot, but needs only one.
    slot = std::clamp(slot + kRetryInterval, earliest + kRetryInterval,
                      now + std::ssize(failures) * kRetryInterval);
    return slot - now;
  }
  Duration current_wall_offset() const {
    return env.clock->wall().time_since_epoch() - env.clock->now().time_since_epoch();
  }
  // Most delays are computed from a calendar deadline, such as a CronJob's next run. After a clock
  // step or a suspend, all delayed keys are therefore processed again to compute new ones.
  void promote_due() {
    if (due.empty()) return;
    const Duration offset = current_wall_offset();
    const bool stepped = std::chrono::abs(offset - wall_offset) > kClockStep;
    if (stepped) wall_offset = offset;
    const TimePoint now = stepped ? TimePoint::max() : env.clock->now();
    while (!due.empty() && due.begin()->first <= now) {
      Key key = due.begin()->second;
      due.erase(due.begin());
      delayed.erase(key);
      add(std::move(key));
    }
  }
  Key take() {
    Waiting first = std::move(ready.front());
    ready.pop_front();
    const TimePoint now = env.clock->now();
    if (metrics.depth != nullptr) {
      metrics.depth->set(static_cast<double>(ready.size()));
      metrics.wait->observe(seconds(now - first.since));
    }
    dirty.erase(first.key);
    processing.emplace(first.key, now);
    return std::move(first.key);
  }
};

WorkQueue::WorkQueue(Env env, std::string name) : state_(std::make_shared<State>(env, name)) {}
WorkQueue::~WorkQueue() { shut_down(); }

void WorkQueue::add(api::NamespacedName key) { state_->add(std::move(key)); }

void WorkQueue::add_after(api::NamespacedName key, Duration delay) {
  if (delay <= Duration{}) return add(std::move(key));
  // Delays come from API objects. One that overflows the clock would be due at once, every time.
  // The key of a deleted object also stays until it is due. A reconcile asks again for the rest.
  constexpr Duration kMaxDelay = 1h;
  state_->add_at(key, state_->env.clock->now() + std::min(delay, kMaxDelay));
}

void WorkQueue::add_rate_limited(api::NamespacedName key) {
  const unsigned failures = state_->failures[key]++;
  Duration delay = kRetryBackoff.after(failures + 1);
  if (failures >= kUnlimitedRetries) delay = std::max(delay, state_->take_retry_slot(key.ns));
  if (state_->metrics.retries != nullptr) state_->metrics.retries->add();
  add_after(std::move(key), delay);
}

void WorkQueue::forget(const api::NamespacedName& key) {
  if (state_->failures.erase(key) == 0) return;
  const auto other = state_->failures.lower_bound({key.ns, ""});
  if (other == state_->failures.end() || other->first.ns != key.ns)
    state_->last_retry_slot.erase(key.ns);
}

Task<std::optional<api::NamespacedName>> WorkQueue::get() {
  const std::shared_ptr<State> state = state_;  // the queue may be destroyed while a task waits
  for (;;) {
    state->promote_due();
    if (!state->ready.empty()) {
      std::optional<api::NamespacedName> key = state->take();
      // Another waiter takes over the timer.
      if (!state->due.empty() && !state->has_timer_waiter) state->changed.notify();
      co_return key;
    }
    if (state->shut_down) co_return std::nullopt;
    const std::uint64_t seen = state->changed.count();
    if (state->due.empty() || state->has_timer_waiter) {
      co_await state->changed.wait(seen);
      continue;
    }
    state->has_timer_waiter = true;
    {
      const ScopeExit release_timer([&] { state->has_timer_waiter = false; });
      Clock* clock = state->env.clock;
      const TimePoint when = state->due.begin()->first;
      Task<void> waiting = state->changed.wait_until(seen, clock, when);
      if (when - clock->now() > kClockStep) {
        co_await race(std::move(waiting), clock->wait_for_wall_step());
      } else {
        co_await std::move(waiting);
      }
    }
  }
}

void WorkQueue::done(const api::NamespacedName& key) {
  const auto it = state_->processing.find(key);
  if (it == state_->processing.end()) return;
  if (state_->metrics.work != nullptr) {
    state_->metrics.work->observe(seconds(state_->env.clock->now() - it->second));
  }
  state_->processing.erase(it);
  state_->resyncs.erase(key);
  if (state_->dirty.contains(key)) state_->push(key);
}

void WorkQueue::resync(const api::NamespacedName& key) {
  if (state_->dirty.contains(key)) return;
  state_->add(key);
  if (!state_->delayed.contains(key)) state_->resyncs.insert(key);
}

bool WorkQueue::is_resync(const api::NamespacedName& key) const {
  return state_->resyncs.contains(key);
}

void WorkQueue::shut_down() {
  if (std::exchange(state_->shut_down, true)) return;
  state_->due.clear();
  state_->delayed.clear();
  state_->changed.notify();
}

std::size_t WorkQueue::size() const noexcept { return state_->ready.size(); }

}  // namespace skiff::client
