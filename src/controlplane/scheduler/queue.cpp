#include "queue.hpp"

#include "skiff/api/client/reconcile.hpp"

namespace skiff::scheduler {
namespace {

bool has(ClusterEvents events, std::size_t kind) { return (events >> kind & 1U) != 0; }

bool same_for_scheduling(const PodInfo& a, const PodInfo& b) {
  return a.object->spec() == b.object->spec() && a.labels == b.labels &&
         a.object->annotations() == b.object->annotations() && a.deleting == b.deleting;
}

}  // namespace

SchedulingQueue::SchedulingQueue(Env env, Duration initial_backoff, Duration max_backoff)
    : env_(env), backoff_(initial_backoff, max_backoff), changed_(env.executor) {}

bool SchedulingQueue::Order::operator()(const Entry* one, const Entry* other) const {
  const auto before = [this](const Entry* a, const Entry* b) {
    return plugin ? plugin->less(*a->pod, *b->pod) : a->pod->priority > b->pod->priority;
  };
  return before(one, other) || (!before(other, one) && one->arrival < other->arrival);
}

void SchedulingQueue::leave_sub_queue(Entry& e) {
  if (e.sub_queue == SubQueue::active) active_queue_.erase(&e);
  if (e.sub_queue == SubQueue::backoff || e.sub_queue == SubQueue::unschedulable)
    retries_.erase({e.retry_at, e.pod->uid});
  if (e.sub_queue != SubQueue::unschedulable) return;
  for (std::size_t kind = 0; kind < kEventKinds; ++kind) {
    if (has(e.retry_on, kind)) unschedulable_pods_[kind].erase(e.pod->uid);
  }
  for (const std::string& claim : e.pod->pvc_names) {
    unschedulable_by_pvc_.erase({e.pod->key.ns, claim, e.pod->uid});
  }
}

void SchedulingQueue::activate(Entry& e) {
  leave_sub_queue(e);
  e.sub_queue = SubQueue::active;
  active_queue_.insert(&e);
  changed_.notify_all();
}

void SchedulingQueue::activate_or_back_off(Entry& e) {
  leave_sub_queue(e);
  // It is in no sub-queue now, and activate() must not remove it from one.
  e.sub_queue = SubQueue::in_flight;
  if (e.backoff_expiry <= env_.clock->now()) {
    activate(e);
    return;
  }
  e.sub_queue = SubQueue::backoff;
  schedule_retry(e, e.backoff_expiry);
}

void SchedulingQueue::schedule_retry(Entry& e, TimePoint at) {
  e.retry_at = at;
  retries_.insert({at, e.pod->uid});
  changed_.notify_all();
}

void SchedulingQueue::add_or_update(PodInfoPtr pod) {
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
  if (!same) e.events_at_resync.reset();
  if (e.sub_queue == SubQueue::active) active_queue_.erase(&e);
  e.pod = std::move(pod);
  if (e.sub_queue == SubQueue::active) {
    active_queue_.insert(&e);
  } else if (!same && e.sub_queue == SubQueue::unschedulable) {
    activate_or_back_off(e);
  } else if (!same) {
    e.requeue = true;
  }
}

void SchedulingQueue::remove(const std::string& uid) {
  const auto it = entries_.find(uid);
  if (it == entries_.end()) return;
  leave_sub_queue(it->second);
  entries_.erase(it);
}

std::vector<PodInfoPtr> SchedulingQueue::pop(std::size_t limit) {
  activate_due();
  std::vector<PodInfoPtr> out;
  while (out.size() < limit && !active_queue_.empty()) {
    Entry& e = **active_queue_.begin();
    active_queue_.erase(active_queue_.begin());
    e.sub_queue = SubQueue::in_flight;
    e.requeue = false;
    e.events_at_pop = event_count_;
    e.popped_at = env_.clock->now();
    if (!e.first_popped_at) e.first_popped_at = e.popped_at;
    out.push_back(e.pod);
  }
  return out;
}

std::optional<SchedulingQueue::Elapsed> SchedulingQueue::elapsed(const std::string& uid) const {
  const auto it = entries_.find(uid);
  if (it == entries_.end() || it->second.sub_queue != SubQueue::in_flight) return std::nullopt;
  const TimePoint now = env_.clock->now();
  return Elapsed{now - it->second.popped_at, now - *it->second.first_popped_at,
                 now - it->second.volumes_since.value_or(now)};
}

void SchedulingQueue::done(const std::string& uid) {
  const auto it = entries_.find(uid);
  if (it != entries_.end() && it->second.sub_queue == SubQueue::in_flight) entries_.erase(it);
}

bool SchedulingQueue::missed_event(const Entry& e, ClusterEvents retry_on) const {
  for (std::size_t kind = 0; kind < kEventKinds; ++kind) {
    if (has(retry_on, kind) && last_event_[kind] > e.events_at_pop) return true;
  }
  return false;
}

SchedulingQueue::Entry* SchedulingQueue::end_attempt(const std::string& uid) {
  const auto it = entries_.find(uid);
  if (it == entries_.end() || it->second.sub_queue != SubQueue::in_flight) return nullptr;
  Entry& e = it->second;
  e.arrival = arrivals_++;
  e.events_at_resync.reset();
  return &e;
}

bool SchedulingQueue::is_resync(const std::string& uid) const {
  const auto it = entries_.find(uid);
  return it != entries_.end() && it->second.events_at_resync == event_count_;
}

void SchedulingQueue::retry_after_backoff(const std::string& uid) {
  Entry* e = end_attempt(uid);
  if (e == nullptr) return;
  e->volumes_since.reset();
  e->backoff_expiry = env_.clock->now() + backoff_.after(++e->errors);
  activate_or_back_off(*e);
}

void SchedulingQueue::add_unschedulable(const std::string& uid, ClusterEvents retry_on) {
  Entry* e = end_attempt(uid);
  if (e == nullptr) return;
  e->volumes_since.reset();
  e->errors = 0;
  e->backoff_expiry = env_.clock->now() + backoff_.after(++e->rejections);
  // Without a hint, retry on any cluster event.
  wait_for_event(*e, retry_on != 0 ? retry_on : cluster_event::all);
}

void SchedulingQueue::wait_for_volumes(const std::string& uid) {
  Entry* e = end_attempt(uid);
  if (e == nullptr) return;
  if (!e->volumes_since) e->volumes_since = env_.clock->now();
  e->backoff_expiry = env_.clock->now() + backoff_.after(1);
  wait_for_event(*e, cluster_event::storage | cluster_event::node_deleted);
}

void SchedulingQueue::wait_for_event(Entry& e, ClusterEvents retry_on) {
  const std::string& uid = e.pod->uid;
  if (e.requeue || missed_event(e, retry_on)) {
    activate_or_back_off(e);
    return;
  }
  e.sub_queue = SubQueue::unschedulable;
  schedule_retry(e, std::max(e.backoff_expiry, env_.clock->now() + client::kResyncInterval));
  e.retry_on = retry_on;
  for (std::size_t kind = 0; kind < kEventKinds; ++kind) {
    if (has(retry_on, kind)) unschedulable_pods_[kind].insert(uid);
  }
  if ((retry_on & cluster_event::storage) == 0) return;
  for (const std::string& claim : e.pod->pvc_names)
    unschedulable_by_pvc_.insert({e.pod->key.ns, claim, uid});
}

void SchedulingQueue::record_event(ClusterEvents events) {
  ++event_count_;
  for (std::size_t kind = 0; kind < kEventKinds; ++kind) {
    if (has(events, kind)) last_event_[kind] = event_count_;
  }
}

void SchedulingQueue::move_pvc_users(const std::string& ns, const std::string& claim) {
  record_event(cluster_event::storage);
  for (;;) {
    const auto at = unschedulable_by_pvc_.lower_bound({ns, claim, ""});
    if (at == unschedulable_by_pvc_.end() || (*at)[0] != ns || (*at)[1] != claim) return;
    requeue_pod(unschedulable_by_pvc_.extract(at).value()[2]);
  }
}

void SchedulingQueue::move_to_active_or_backoff(
    ClusterEvents events, const std::function<bool(const PodInfo&)>& may_fit) {
  record_event(events);
  for (std::size_t kind = 0; kind < kEventKinds; ++kind) {
    if (!has(events, kind)) continue;
    const std::vector<std::string> uids(unschedulable_pods_[kind].begin(),
                                        unschedulable_pods_[kind].end());
    for (const std::string& uid : uids) {
      Entry& e = entries_.at(uid);
      if (!may_fit || may_fit(*e.pod)) activate_or_back_off(e);
    }
  }
}

void SchedulingQueue::on_node_released(const std::string& uid) {
  const auto it = entries_.find(uid);
  const bool up_to_date = it != entries_.end() && it->second.events_at_pop == event_count_;
  move_to_active_or_backoff(cluster_event::pod_deleted);
  if (up_to_date) it->second.events_at_pop = event_count_;
}

void SchedulingQueue::requeue_pod(const std::string& uid) {
  const auto it = entries_.find(uid);
  if (it == entries_.end()) return;
  if (it->second.sub_queue == SubQueue::unschedulable) {
    activate_or_back_off(it->second);
  } else if (it->second.sub_queue == SubQueue::in_flight) {
    it->second.requeue = true;
  }
}

void SchedulingQueue::activate_due() {
  const TimePoint now = env_.clock->now();
  while (!retries_.empty() && retries_.begin()->first <= now) {
    Entry& e = entries_.at(retries_.begin()->second);
    if (e.sub_queue == SubQueue::unschedulable) e.events_at_resync = event_count_;
    activate(e);
  }
}

Task<void> SchedulingQueue::wait() {
  for (;;) {
    activate_due();
    if (!active_queue_.empty()) co_return;
    if (retries_.empty()) {
      co_await changed_.wait();
    } else {
      const TimePoint due = retries_.begin()->first;
      co_await race(changed_.wait(), env_.clock->sleep_until(due));
    }
  }
}

}  // namespace skiff::scheduler
