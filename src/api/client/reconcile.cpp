// The controller reconcile loop.
#include "skiff/api/client/reconcile.hpp"

#include <set>

#include "key_limiter.hpp"
#include "skiff/api/client/conflict.hpp"
#include "skiff/api/client/reflector.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/supervisor.hpp"

namespace skiff::client {
namespace {

// A cache that cannot show a write (its watch is filtered) must not block its key for ever: the
// next progress of that cache after this time releases the key. Upstream's expectations time out
// likewise, after five minutes.
constexpr Duration kMaxWait = 30s;
constexpr Duration kImmediateRequeue = 100ms;
constexpr Duration kLimitedRequeue = 1s;
constexpr Duration kQuarantineRecheck = 5s;

struct Loop {
  Loop(Env e, Reconciler& r, InformerFactory& f)
      : env(e),
        reconciler(&r),
        informers(&f),
        queue(e, std::string(r.name())),
        recorded(e.executor) {}

  struct AwaitingCache {
    Outcome writes;
    TimePoint until;
    bool requeued = false;  // requeued before its writes were visible
  };

  Env env;
  Reconciler* reconciler;
  InformerFactory* informers;
  WorkQueue queue;
  std::map<api::NamespacedName, AwaitingCache> awaiting_cache;
  std::size_t requeued_count = 0;  // of those, the keys with `requeued` set
  std::set<const Informer*> subscribed;
  std::set<api::NamespacedName> pending;  // Outcome::pending
  KeyLimiter limiter;
  Signal recorded;  // the limiter has its first key

  // Subscribes the loop to the progress of each cache that it waits for.
  void subscribe(const Outcome& outcome, const std::shared_ptr<Loop>& self) {
    outcome.for_each_cache([&](const Informer& cache) {
      if (!subscribed.insert(&cache).second) return;
      const_cast<Informer&>(cache).on_progress([weak = std::weak_ptr<Loop>(self)] {
        if (const auto loop = weak.lock()) loop->on_cache_progress();
      });
    });
  }

  void on_cache_progress() {
    if (requeued_count == 0) return;
    for (auto it = awaiting_cache.begin(); it != awaiting_cache.end();) {
      const auto current = it++;
      if (!current->second.requeued || !may_proceed(*current)) continue;
      queue.add(current->first);
      stop_waiting(current);
    }
  }

  void stop_waiting(std::map<api::NamespacedName, AwaitingCache>::iterator it) {
    if (it->second.requeued) --requeued_count;
    awaiting_cache.erase(it);
  }

  // Whether `key` must wait for the caches to show its last writes.
  bool must_wait(const api::NamespacedName& key) {
    const auto it = awaiting_cache.find(key);
    if (it == awaiting_cache.end()) return false;
    if (may_proceed(*it)) {
      stop_waiting(it);
      return false;
    }
    if (!std::exchange(it->second.requeued, true)) ++requeued_count;
    return true;
  }

  bool may_proceed(const std::pair<const api::NamespacedName, AwaitingCache>& entry) const {
    if (entry.second.writes.observed()) return true;
    if (env.clock->now() < entry.second.until) return false;
    log::warn("client", "timed out waiting for a write to appear in the informer cache",
              {{"reconciler", reconciler->name()}, {"key", entry.first.to_string()}});
    return true;
  }

  void failed(const api::NamespacedName& key, const Error& error) {
    // These are routine races, which the next cache update resolves.
    const bool routine = is_conflict(error) || error.code == Code::not_found;
    const auto level = routine ? log::Level::debug : log::Level::warn;
    if (log::enabled(level)) {
      log::write(level, "client", "reconcile failed; retrying",
                 {{"reconciler", reconciler->name()}, {"key", key.to_string()}, {"error", error}});
    }
    queue.add_rate_limited(key);
  }

  // Returns true if the requeue time of `key` must be ignored.
  bool record(const api::NamespacedName& key, const Result<Outcome>& result,
              const Activity& activity) {
    KeyLimiter::Reconcile done;
    done.wrote = !result || result->retry || !result->empty();
    if (result && !result->empty()) done.fingerprint = result->fingerprint();
    done.immediate_requeue =
        !done.wrote && result->requeue_after && *result->requeue_after < kImmediateRequeue;
    if (limiter.empty()) recorded.notify_all();
    const KeyLimiter::Decision decision = limiter.record(key, done, env.clock->now());
    if (decision.cause != nullptr)
      report_rate_limited(env, reconciler->name(), activity, decision.cause);
    return decision.delay_requeue;
  }

  void finish(const api::NamespacedName& key, Result<Outcome> result, const Activity& activity,
              const std::shared_ptr<Loop>& self) {
    const bool delay_requeue = record(key, result, activity);
    if (!result) return failed(key, result.error());
    if (result->pending) pending.insert(key);
    if (result->retry) {
      failed(key, *result->retry);
      // The backoff must not delay a deadline, such as a Job's.
      if (result->requeue_after > Duration{}) queue.add_after(key, *result->requeue_after);
    } else if (result->requeue_after && *result->requeue_after <= Duration{} && result->empty()) {
      // Nothing was written, so an immediate retry would give the same result forever.
      queue.add_rate_limited(key);
    } else {
      queue.forget(key);
      if (delay_requeue) result->requeue_after = kLimitedRequeue;
      if (result->requeue_after) queue.add_after(key, *result->requeue_after);
    }
    if (result->empty() || result->observed()) return;
    subscribe(*result, self);
    awaiting_cache.insert_or_assign(key,
                                    AwaitingCache{std::move(*result), env.clock->now() + kMaxWait});
  }
};

Task<void> process_key(std::shared_ptr<Loop> loop, const api::NamespacedName* key) {
  const Activity activity("reconcile", key->ns, key->name);
  const Duration delay = activity.quarantined() ? kQuarantineRecheck
                                                : loop->limiter.delay(*key, loop->env.clock->now());
  if (delay > Duration::zero()) {
    loop->queue.add_after(*key, delay);
    co_return;
  }
  try {
    const bool resync = loop->queue.is_resync(*key);
    Result<Outcome> result = co_await loop->reconciler->reconcile(*key);
    if (resync && result && !result->empty())
      report_missed_wake_up(loop->env, loop->reconciler->name(), *key);
    loop->finish(*key, std::move(result), activity, loop);
  } catch (...) {
    const Error error = contain_exception(loop->env, loop->reconciler->name(), key->to_string());
    loop->record(*key, error, activity);
    loop->queue.add_rate_limited(*key);
  }
}

Task<void> worker(std::shared_ptr<Loop> loop) {
  co_await loop->informers->wait_synced();
  for (;;) {
    const std::optional<api::NamespacedName> key = co_await loop->queue.get();
    if (!key) co_return;
    loop->pending.erase(*key);
    if (!loop->must_wait(*key)) co_await process_key(loop, &*key);
    loop->queue.done(*key);
    co_await yield();  // neither a non-empty queue nor a reconciler has to suspend
  }
}

// Also forgets idle keys, since that of a deleted object may never be reconciled again.
Task<void> resync_keys(std::shared_ptr<Loop> loop) {
  for (;;) {
    while (loop->limiter.empty() && loop->awaiting_cache.empty() && loop->pending.empty())
      co_await loop->recorded.wait();
    co_await loop->env.clock->sleep_for(kResyncInterval);
    for (const api::NamespacedName& key : loop->pending) loop->queue.resync(key);
    const TimePoint now = loop->env.clock->now();
    loop->limiter.evict(now);
    std::erase_if(loop->awaiting_cache, [now](const auto& entry) {
      return !entry.second.requeued && entry.second.until <= now;
    });
    loop->on_cache_progress();
  }
}

}  // namespace

void report_missed_wake_up(Env env, std::string_view component, const api::NamespacedName& key) {
  log::warn(component, "a periodic check found work that no change had triggered",
            {{"key", key.to_string()}});
  if (env.metrics == nullptr) return;
  env.metrics->counter(kMissedWakeUpsMetric, "Number of periodic checks that found work.").add();
}

std::int64_t revision_of(const api::Object& object) {
  return parse_revision(object.resource_version());
}

void Outcome::wrote(const Informer& cache, const api::Object& written) {
  writes_.push_back({&cache, revision_of(written), {}, {}});
  fingerprint_ ^= write_fingerprint(cache.ref().resource, written, written.root());
}

void Outcome::removed(const Informer& cache, const api::Object& removed) {
  writes_.push_back({&cache, 0, removed.key(), removed.uid()});
  fingerprint_ ^= write_fingerprint(cache.ref().resource, removed);
}

bool Outcome::observed() const {
  return std::ranges::all_of(writes_, [](const Written& w) {
    if (w.revision != 0) return w.cache->reached(w.revision);
    const ObjectPtr cached = w.cache->get(w.key);
    return !cached || cached->uid() != w.uid || cached->deleting();
  });
}

void Outcome::for_each_cache(const std::function<void(const Informer&)>& visit) const {
  for (const Written& w : writes_) visit(*w.cache);
}

void run_reconciler(Env env, TaskGroup& group, Reconciler& reconciler, InformerFactory& informers,
                    LoopOptions options) {
  const auto loop = std::make_shared<Loop>(env, reconciler, informers);
  if (!ComponentInstance::current().keep(loop)) informers.keep(loop);  // handlers use its queue
  reconciler.watch(loop->queue);
  for (std::size_t i = 0; i < options.workers; ++i) {
    group.spawn(std::string(reconciler.name()), worker(loop));
  }
  group.spawn(std::string(reconciler.name()) + " resync", resync_keys(loop));
}

}  // namespace skiff::client
