#include "watch_dispatcher.hpp"

#include <algorithm>

#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/owner_check.hpp"

namespace skiff::store {
namespace {

// Maximum history changes processed in one step.
constexpr std::size_t kCatchUpStep = 4096;

// Whether a reader that has left events unread keeps too many old versions from being freed.
bool exceeds_memory_limit(const Watcher& watcher) {
  constexpr std::size_t kAlwaysAllowed = 1U << 20U;
  return watcher.pending_bytes > kAlwaysAllowed &&
         (watcher.pending_bytes > memory_share(Use::watch_backlog) ||
          memory_pressure() >= Pressure::high);
}

bool has_attribute(const Attributes& attributes,
                   const std::pair<std::string, std::string>& wanted) {
  return std::find(attributes.begin(), attributes.end(), wanted) != attributes.end();
}

bool is_single_key(const Range& range) {
  return range.end.size() == range.begin.size() + 1 && range.end.back() == '\0' &&
         range.end.compare(0, range.begin.size(), range.begin) == 0;
}

class WatchHandle final : public Watch {
 public:
  WatchHandle(std::shared_ptr<WatchDispatcher> dispatcher, std::unique_ptr<Watcher> watcher)
      : dispatcher_(std::move(dispatcher)), watcher_(std::move(watcher)) {}
  ~WatchHandle() override { dispatcher_->remove(*watcher_); }

  Task<Result<std::vector<Event>>> next() override {
    for (;;) {
      auto events = dispatcher_->take(*watcher_);
      if (!events || !events->empty()) co_return events;
      if (watcher_->registration == Watcher::Registration::lagging && !watcher_->awaits_backfill) {
        co_await yield();
      } else {
        co_await watcher_->wake.wait();
      }
    }
  }
  Result<std::vector<Event>> poll() override { return dispatcher_->take(*watcher_); }
  Revision progress() const override { return dispatcher_->progress(*watcher_); }

 private:
  std::shared_ptr<WatchDispatcher> dispatcher_;
  std::unique_ptr<Watcher> watcher_;
};

}  // namespace

RangeTable::Segments::iterator RangeTable::add_boundary(const std::string& at) {
  auto it = segments_.lower_bound(at);
  if (it == segments_.end() || it->first != at) {
    // Cutting a segment: the upper part is covered by the same ranges.
    Segment upper;
    if (it != segments_.begin()) upper.groups = std::prev(it)->second.groups;
    it = segments_.emplace_hint(it, at, std::move(upper));
  }
  ++it->second.boundaries;
  return it;
}

void RangeTable::remove_boundary(const std::string& at) {
  const auto it = segments_.find(at);
  if (--it->second.boundaries == 0) segments_.erase(it);
}

WatchGroup& RangeTable::join(const Range& range) {
  auto& group = groups_[{range.begin, range.end}];
  if (group) return *group;
  group = std::make_unique<WatchGroup>();
  group->begin = range.begin;
  group->end = range.end;
  const auto last = range.end.empty() ? segments_.end() : add_boundary(range.end);
  for (auto it = add_boundary(range.begin); it != last && it != segments_.end(); ++it) {
    it->second.groups.push_back(group.get());
  }
  return *group;
}

void RangeTable::leave(WatchGroup& group) {
  const auto last = group.end.empty() ? segments_.end() : segments_.find(group.end);
  for (auto it = segments_.find(group.begin); it != last; ++it) {
    std::erase(it->second.groups, &group);
  }
  remove_boundary(group.begin);
  if (!group.end.empty()) remove_boundary(group.end);
  groups_.erase({group.begin, group.end});
}

std::unique_ptr<Watch> WatchDispatcher::add(WatchOptions options, Revision revision, bool wait) {
  revision_ = revision;
  if (options.after == 0) options.after = revision;
  auto watcher = std::make_unique<Watcher>(std::move(options), executor_);
  watcher->cursor = watcher->options.after;
  ++watchers_;
  join(*watcher, lagging_, Watcher::Registration::lagging);
  watcher->awaits_backfill = wait;
  if (!wait) catch_up(*watcher);
  return std::make_unique<WatchHandle>(shared_from_this(), std::move(watcher));
}

void WatchDispatcher::history_loaded(Revision start) {
  for (Watcher* watcher : lagging_.members) {
    if (!watcher->awaits_backfill) continue;
    watcher->awaits_backfill = false;
    if (watcher->cursor < start) {
      ++expired_;
      fail(*watcher,
           {Code::expired,
            fmt::format("revision {} is too old to watch from: list again and watch from there",
                        watcher->cursor)});
    }
    watcher->wake.notify_all();
  }
  end_batch(revision_);
}

void WatchDispatcher::register_watcher(Watcher& watcher) {
  leave(watcher);
  const WatchOptions& options = watcher.options;
  if (options.attribute) {
    join(watcher, by_attribute_[*options.attribute], Watcher::Registration::attribute);
  } else if (is_single_key(options.range)) {
    join(watcher, by_key_[options.range.begin], Watcher::Registration::key);
  } else {
    join(watcher, ranges_.join(options.range), Watcher::Registration::range);
  }
}

void WatchDispatcher::join(Watcher& watcher, WatchGroup& group,
                           Watcher::Registration registration) {
  watcher.registration = registration;
  watcher.group = &group;
  watcher.position = group.members.size();
  group.members.push_back(&watcher);
}

void WatchDispatcher::leave(Watcher& watcher) {
  WatchGroup* group = watcher.group;
  if (group == nullptr) return;
  group->members.back()->position = watcher.position;
  group->members[watcher.position] = group->members.back();
  group->members.pop_back();
  if (group->members.empty()) {
    switch (watcher.registration) {
      case Watcher::Registration::key:
        by_key_.erase(watcher.options.range.begin);
        break;
      case Watcher::Registration::attribute:
        by_attribute_.erase(*watcher.options.attribute);
        break;
      case Watcher::Registration::range:
        ranges_.leave(*group);
        break;
      case Watcher::Registration::lagging:
      case Watcher::Registration::none:
        break;
    }
  }
  watcher.group = nullptr;
  watcher.registration = Watcher::Registration::none;
}

void WatchDispatcher::remove(Watcher& watcher) {
  check_owner(executor_);
  leave(watcher);
  --watchers_;
}

bool WatchDispatcher::matches(const Watcher& watcher, const Change& change) {
  if (!watcher.options.range.contains(change.item->key)) return false;
  if (!watcher.options.attribute) return true;
  if (has_attribute(change.item->attributes, *watcher.options.attribute)) return true;
  const ItemPtr* previous = change.previous();
  return previous != nullptr && has_attribute((*previous)->attributes, *watcher.options.attribute);
}

void WatchDispatcher::offer(Watcher& watcher, const Change& change) {
  if (watcher.end_error || change.revision() <= watcher.options.after) return;
  // A change may be found by several attributes.
  if (!watcher.pending.empty() && watcher.pending.back().item == change.item) return;
  if (!watcher.needs_wakeup) {
    watcher.needs_wakeup = true;
    to_wake_.push_back(&watcher);
    // Checked once per batch, because no reader can run in the middle of one.
    if (exceeds_memory_limit(watcher)) {
      ++expired_;
      return fail(watcher, {Code::expired,
                            "the watch's unread events exceed its memory limit: list again and "
                            "watch from there"});
    }
  }
  if (watcher.pending.size() >= watcher.options.max_pending) {
    ++expired_;
    fail(watcher,
         {Code::expired,
          fmt::format("the watch fell more than {} events behind: list again and watch from there",
                      watcher.options.max_pending)});
    return;
  }
  ++events_;
  watcher.pending.push_back(change.event());
  if (const ItemPtr* previous = change.previous()) {
    watcher.pending_bytes += (*previous)->value.size();
  }
}

void WatchDispatcher::fail(Watcher& watcher, Error error) {
  finish(watcher, std::move(error));
  failed_.push_back(&watcher);  // its group is being walked: it leaves in end_batch()
}

// Undelivered events are dropped, so the reported progress must not advance past them.
void WatchDispatcher::finish(Watcher& watcher, Error error) {
  watcher.cursor = progress(watcher);
  watcher.end_error = std::move(error);
  watcher.pending = std::vector<Event>();
}

void WatchDispatcher::offer_attributes(const Change& change, const Attributes& attributes) {
  for (const auto& attribute : attributes) {
    const auto it = by_attribute_.find(attribute);
    if (it == by_attribute_.end()) continue;
    for (Watcher* watcher : it->second.members) {
      if (watcher->options.range.contains(change.item->key)) offer(*watcher, change);
    }
  }
}

void WatchDispatcher::publish(const Change& change) {
  ranges_.each_covering(change.item->key, [&](WatchGroup& group) {
    for (Watcher* watcher : group.members) offer(*watcher, change);
  });
  if (!by_key_.empty()) {
    const auto it = by_key_.find(change.item->key);
    if (it != by_key_.end()) {
      for (Watcher* watcher : it->second.members) offer(*watcher, change);
    }
  }
  if (by_attribute_.empty()) return;
  offer_attributes(change, change.item->attributes);
  const ItemPtr* previous = change.previous();
  if (previous != nullptr && (*previous)->attributes != change.item->attributes) {
    offer_attributes(change, (*previous)->attributes);
  }
}

void WatchDispatcher::end_batch(Revision revision) {
  revision_ = revision;
  for (Watcher* watcher : failed_) leave(*watcher);
  failed_.clear();
  for (Watcher* watcher : to_wake_) {
    watcher->needs_wakeup = false;
    watcher->wake.notify_all();
  }
  to_wake_.clear();
}

void WatchDispatcher::before_drop(const Change& change) {
  if (lagging_.members.empty()) return;
  for (Watcher* watcher : lagging_.members) {
    if (watcher->awaits_backfill || watcher->cursor >= change.revision()) continue;
    if (!history_->continues_revision(1)) watcher->cursor = change.revision();
    if (!matches(*watcher, change)) continue;
    pager_->use(*change.item);
    offer(*watcher, change);
  }
  end_batch(revision_);
}

void WatchDispatcher::catch_up(Watcher& watcher) {
  std::size_t i = history_->first_after(watcher.cursor);
  const std::size_t stop = i + kCatchUpStep;
  Budget read(Pager::kMaxBytesReadPerStep);
  for (; i < history_->size(); ++i) {
    const bool enough =
        i >= stop || read.exceeded() || watcher.pending.size() >= watcher.options.max_pending;
    if (enough && !history_->continues_revision(i)) break;
    const Change& change = (*history_)[i];
    watcher.cursor = change.revision();
    if (!matches(watcher, change)) continue;
    pager_->use(*change.item, read);
    ++events_;
    watcher.pending.push_back(change.event());
  }
  if (i == history_->size()) register_watcher(watcher);
}

Result<std::vector<Event>> WatchDispatcher::take(Watcher& watcher) {
  check_owner(executor_);
  if (watcher.end_error) return *watcher.end_error;
  if (watcher.pending.empty() && watcher.registration == Watcher::Registration::lagging &&
      !watcher.awaits_backfill) {
    catch_up(watcher);
  }
  watcher.pending_bytes = 0;
  return std::exchange(watcher.pending, {});
}

Revision WatchDispatcher::progress(const Watcher& watcher) const {
  check_owner(executor_);
  const bool behind = watcher.end_error || watcher.registration == Watcher::Registration::lagging;
  Revision reached = behind ? watcher.cursor : revision_;
  if (!watcher.pending.empty()) reached = watcher.pending.front().revision() - 1;
  return std::max(reached, watcher.options.after);
}

void WatchDispatcher::end_all(const Error& error) {
  const auto end = [&](std::vector<Watcher*> members) {
    for (Watcher* watcher : members) {
      finish(*watcher, error);
      leave(*watcher);
      watcher->wake.notify_all();
    }
  };
  end(lagging_.members);
  while (!by_key_.empty()) end(by_key_.begin()->second.members);
  while (!by_attribute_.empty()) end(by_attribute_.begin()->second.members);
  ranges_.each_group([&](WatchGroup& group) { end(group.members); });
}

void WatchDispatcher::close(const Error& error) {
  end_all(error);
  history_ = nullptr;
}

}  // namespace skiff::store
