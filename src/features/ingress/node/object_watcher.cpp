#include "node/object_watcher.hpp"

#include <algorithm>

#include "skiff/lib/base/log.hpp"

namespace skiff::ingress {
namespace {

constexpr std::size_t kMaxWatchedObjects = 1000;
constexpr Duration kUnwatchedReadPeriod = 1min;

bool is_same_version(const api::ObjectPtr& a, const api::ObjectPtr& b) {
  if (!a || !b) return a == b;
  return a->uid() == b->uid() && a->resource_version() == b->resource_version();
}

}  // namespace

ObjectWatcher::ObjectWatcher(Env env, client::Client& client, client::EventRecorder& events,
                             client::Ref resource, std::function<void()> changed)
    : env_(env),
      client_(client),
      events_(events),
      resource_(std::move(resource)),
      changed_(std::move(changed)),
      watches_(kMaxWatchedObjects, Shares::WhenLargest::refuse, "watches"),
      unread_(env.executor) {}

void ObjectWatcher::record(Tracked& tracked, api::ObjectPtr current) {
  if (tracked.object && is_same_version(*tracked.object, current)) return;
  tracked.object = std::move(current);
  changed_();
}

void ObjectWatcher::watch(const NamespacedName& key, Tracked& tracked, TaskGroup& group) {
  const client::ListOptions by_name{.field_selector = "metadata.name=" + key.name};
  tracked.informer =
      std::make_unique<client::Informer>(env_, client_, resource_.in(key.ns), by_name);
  // Not a handler, because a first list without the object is a change too.
  tracked.informer->on_progress(
      [this, &tracked, key] { record(tracked, tracked.informer->get(key)); });
  tracked.informer->start_scoped(group);
}

void ObjectWatcher::track(const std::set<NamespacedName>& wanted, TaskGroup& group) {
  std::erase_if(tracked_, [&](const auto& entry) { return !wanted.contains(entry.first); });
  for (const NamespacedName& key : wanted) {
    Tracked& tracked = tracked_[key];
    if (tracked.lease) continue;
    tracked.lease = watches_.acquire(key.ns);
    if (tracked.lease) tracked.lease.on_revoked([&tracked] { tracked.informer.reset(); });
  }
  // Only now, because a later namespace may have displaced an earlier one.
  for (auto& [key, tracked] : tracked_) {
    if (tracked.lease && !tracked.informer) watch(key, tracked, group);
    has_unread_ = has_unread_ || (!tracked.lease && !tracked.object);
  }
  if (tracked_.size() > kMaxWatchedObjects && !std::exchange(polling_, true))
    group.spawn("poll objects", poll());
  if (has_unread_) unread_.notify_all();
}

Task<void> ObjectWatcher::wait_unread() {
  while (!has_unread_) co_await unread_.wait();
}

Task<void> ObjectWatcher::poll() {
  for (TimePoint next_read = env_.clock->now() + kUnwatchedReadPeriod;;) {
    co_await race(wait_unread(), env_.clock->sleep_until(next_read));
    has_unread_ = false;
    const bool is_due = env_.clock->now() >= next_read;
    co_await read_unwatched(!is_due);
    if (is_due) next_read = env_.clock->now() + kUnwatchedReadPeriod;
  }
}

// One at a time. After an error, the last known version stays in use until the next round.
Task<void> ObjectWatcher::read_unwatched(bool only_unknown) {
  std::size_t failures = 0;
  Error last_error;
  std::set<std::string> reported;  // namespaces, which may have thousands of such objects
  for (auto it = tracked_.begin(); it != tracked_.end();) {
    if (it->second.lease || (only_unknown && it->second.object)) {
      ++it;
      continue;
    }
    const NamespacedName key = it->first;
    const Result<api::ObjectPtr> read = co_await client_.get(resource_.at(key.ns, key.name));
    if (!read && read.error().code != Code::not_found) {
      ++failures;
      last_error = read.error();
    } else if (it = tracked_.find(key); it != tracked_.end() && !it->second.lease) {
      record(it->second, read ? *read : nullptr);
      if (read && reported.insert(key.ns).second) {
        events_.event(**read, "Warning", "TooManyWatches",
                      "The ingress proxy is short of watches, and this namespace is among those "
                      "with the most. Changes of this object, and possibly of others in the "
                      "namespace, take up to a minute to reach it.");
      }
    }
    co_await yield();  // the read need not suspend
    it = tracked_.upper_bound(key);
  }
  if (failures == 0) co_return;
  log::warn("ingress", "failed to read objects",
            {{"resource", resource_.resource}, {"count", failures}, {"error", last_error}});
}

bool ObjectWatcher::synced() const {
  return std::ranges::all_of(tracked_,
                             [](const auto& entry) { return entry.second.object.has_value(); });
}

api::ObjectPtr ObjectWatcher::get(const NamespacedName& key, bool* synced) const {
  const auto found = tracked_.find(key);
  const bool is_known = found != tracked_.end() && found->second.object.has_value();
  if (synced != nullptr) *synced = is_known;
  return is_known ? *found->second.object : nullptr;
}

}  // namespace skiff::ingress
