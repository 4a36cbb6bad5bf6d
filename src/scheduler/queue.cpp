#include "queue.hpp"

namespace skiff::scheduler {
namespace {

bool has(Changes changes, std::size_t kind) { return (changes >> kind & 1U) != 0; }

bool same_for_scheduling(const PodInfo& a, const PodInfo& b) {
  return a.object->root()["spec"] == b.object->root()["spec"] && a.labels == b.labels &&
         a.object->annotations() == b.object->annotations() && a.deleting == b.deleting;
}

}  // namespace

SchedulingQueue::SchedulingQueue(Env env, Duration initial_backoff, Duration max_backoff)
    : env_(env),
      initial_backoff_(initial_backoff),
      max_backoff_(max_backoff),
      changed_(env.executor) {}

bool SchedulingQueue::Order::operator()(const Entry* one, const Entry* other) const {
  const auto before = [this](const Entry* a, const Entry* b) {
    return plugin ? plugin->before(*a->pod, *b->pod) : a->pod->priority > b->pod->priority;
  };
  return before(one, other) || (!before(other, one) && one->arrival < other->arrival);
}

void SchedulingQueue::leave(Entry& e) {
  if (e.place == SubQueue::active) active_.erase(&e);
  if (e.place == SubQueue::backoff) backoff_.erase({e.ready_at, e.pod->uid});
  if (e.place != SubQueue::unschedulable) return;
  for (std::size_t kind = 0; kind < kKinds; ++kind) {
    if (has(e.retry_on, kind)) waiting_[kind].erase(e.pod->uid);
  }
  for (const std::string& claim : e.pod->claims) {
    waiting_by_claim_.erase({e.pod->key.ns, claim, e.pod->uid});
  }
}

void SchedulingQueue::activate(Entry& e) {
  leave(e);
  e.place = SubQueue::active;
  active_.insert(&e);
  changed_.notify_all();
}

void SchedulingQueue::back_off(Entry& e) {
  leave(e);
  // It is in no list any more: activate() must not look for it there.
  e.place = SubQueue::in_flight;
  if (e.ready_at <= env_.clock->now()) {
    activate(e);
    return;
  }
  e.place = SubQueue::backoff;
  backoff_.insert({e.ready_at, e.pod->uid});
  changed_.notify_all();
}

void SchedulingQueue::set(PodInfoPtr pod) {
  const auto it = entries_.find(pod->uid);
  if (it == entries_.end()) {
    if (pod->gated) return;
    Entry& e = entries_[pod->uid];
    e.pod = std::move(pod);
    e.arrival = arrivals_++;
    activate(e);
    return;
  }
  Entry& e = it->second;
  const bool same = same_for_scheduling(*e.pod, *pod);
  if (e.place == SubQueue::active) active_.erase(&e);
  e.pod = std::move(pod);
  if (e.place == SubQueue::active) {
    active_.insert(&e);
  } else if (!same && e.place == SubQueue::unschedulable) {
    back_off(e);
  } else if (!same) {
    e.woken = true;
  }
}

void SchedulingQueue::remove(const std::string& uid) {
  const auto it = entries_.find(uid);
  if (it == entries_.end()) return;
  leave(it->second);
  entries_.erase(it);
}

std::vector<PodInfoPtr> SchedulingQueue::pop(std::size_t limit) {
  promote_due();
  std::vector<PodInfoPtr> out;
  while (out.size() < limit && !active_.empty()) {
    Entry& e = **active_.begin();
    active_.erase(active_.begin());
    e.place = SubQueue::in_flight;
    e.woken = false;
    e.taken_at = changes_;
    e.popped_at = env_.clock->now();
    if (!e.first_popped_at) e.first_popped_at = e.popped_at;
    out.push_back(e.pod);
  }
  return out;
}

std::optional<SchedulingQueue::Elapsed> SchedulingQueue::elapsed(const std::string& uid) const {
  const auto it = entries_.find(uid);
  if (it == entries_.end() || it->second.place != SubQueue::in_flight) return std::nullopt;
  const TimePoint now = env_.clock->now();
  return Elapsed{now - it->second.popped_at, now - *it->second.first_popped_at};
}

void SchedulingQueue::done(const std::string& uid) {
  const auto it = entries_.find(uid);
  if (it != entries_.end() && it->second.place == SubQueue::in_flight) entries_.erase(it);
}

bool SchedulingQueue::missed_event(const Entry& e, Changes retry_on) const {
  for (std::size_t kind = 0; kind < kKinds; ++kind) {
    if (has(retry_on, kind) && last_change_[kind] > e.taken_at) return true;
  }
  return false;
}

void SchedulingQueue::failed(const std::string& uid, bool retry, Changes retry_on) {
  const auto it = entries_.find(uid);
  if (it == entries_.end() || it->second.place != SubQueue::in_flight) return;
  Entry& e = it->second;
  constexpr int kMaxDoublings = 20;
  const int doublings = std::min(e.attempts++, kMaxDoublings);
  e.ready_at = env_.clock->now() + std::min(initial_backoff_ * (1 << doublings), max_backoff_);
  // Without a hint, retry on any cluster event.
  if (retry_on == 0) retry_on = change::any;
  if (retry || e.woken || missed_event(e, retry_on)) {
    back_off(e);
    return;
  }
  e.place = SubQueue::unschedulable;
  e.retry_on = retry_on;
  for (std::size_t kind = 0; kind < kKinds; ++kind) {
    if (has(retry_on, kind)) waiting_[kind].insert(uid);
  }
  if ((retry_on & change::storage) == 0) return;
  for (const std::string& claim : e.pod->claims)
    waiting_by_claim_.insert({e.pod->key.ns, claim, uid});
}

void SchedulingQueue::record_change(Changes what) {
  ++changes_;
  for (std::size_t kind = 0; kind < kKinds; ++kind) {
    if (has(what, kind)) last_change_[kind] = changes_;
  }
}

void SchedulingQueue::wake_users_of(const std::string& ns, const std::string& claim) {
  record_change(change::storage);
  for (;;) {
    const auto at = waiting_by_claim_.lower_bound({ns, claim, ""});
    if (at == waiting_by_claim_.end() || (*at)[0] != ns || (*at)[1] != claim) return;
    requeue_pod(waiting_by_claim_.extract(at).value()[2]);
  }
}

void SchedulingQueue::wake(Changes what, const std::function<bool(const PodInfo&)>& may_fit) {
  record_change(what);
  for (std::size_t kind = 0; kind < kKinds; ++kind) {
    if (!has(what, kind)) continue;
    const std::vector<std::string> uids(waiting_[kind].begin(), waiting_[kind].end());
    for (const std::string& uid : uids) {
      Entry& e = entries_.at(uid);
      if (!may_fit || may_fit(*e.pod)) back_off(e);
    }
  }
}

void SchedulingQueue::requeue_pod(const std::string& uid) {
  const auto it = entries_.find(uid);
  if (it == entries_.end()) return;
  if (it->second.place == SubQueue::unschedulable) {
    back_off(it->second);
  } else if (it->second.place == SubQueue::in_flight) {
    it->second.woken = true;
  }
}

void SchedulingQueue::promote_due() {
  const TimePoint now = env_.clock->now();
  while (!backoff_.empty() && backoff_.begin()->first <= now) {
    activate(entries_.at(backoff_.begin()->second));
  }
}

Task<void> SchedulingQueue::wait() {
  for (;;) {
    promote_due();
    if (!active_.empty()) co_return;
    if (backoff_.empty()) {
      co_await changed_.wait();
    } else {
      const TimePoint due = backoff_.begin()->first;
      co_await race(changed_.wait(), env_.clock->sleep_until(due));
    }
  }
}

}  // namespace skiff::scheduler
