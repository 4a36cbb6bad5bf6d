// Dispatches changes to watches. Watches are indexed by attribute, exact key or range, so the cost
// of a change depends only on the watches it matches.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "history.hpp"
#include "pager.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::store {

struct Watcher;

// Watchers that are indexed under the same key, range or attribute.
struct WatchGroup {
  std::vector<Watcher*> members;
  std::string begin;  // of range groups
  std::string end;
};

struct Watcher {
  enum class Registration : std::uint8_t { none, lagging, key, range, attribute };

  Watcher(WatchOptions o, Executor executor) : options(std::move(o)), wake(std::move(executor)) {}

  WatchOptions options;
  std::vector<Event> pending;
  std::size_t pending_bytes = 0;  // of the replaced versions that `pending` keeps alive
  std::optional<Error> end_error;
  Signal wake;
  Registration registration = Registration::none;
  WatchGroup* group = nullptr;
  std::size_t position = 0;   // in the group's members
  Revision cursor = 0;        // lagging: changes up to here were offered; ended: its final progress
  bool needs_wakeup = false;  // to be woken at the end of this batch
  bool awaits_backfill = false;  // lagging, and its start is not in the history yet
};

// Divides the key space into segments, each with a list of the ranges that contain it. Looking up a
// key costs one search plus the ranges that match.
class RangeTable {
 public:
  WatchGroup& join(const Range& range);
  void leave(WatchGroup& group);  // call when it has no members left; destroys it

  template <class F>
  void each_covering(std::string_view key, F visit) const {
    auto it = segments_.upper_bound(key);
    if (it == segments_.begin()) return;
    for (WatchGroup* group : std::prev(it)->second.groups) visit(*group);
  }
  // `visit` may empty the group, which takes it off the table.
  template <class F>
  void each_group(F visit) {
    for (auto it = groups_.begin(); it != groups_.end();) visit(*(it++)->second);
  }

 private:
  struct Segment {
    std::vector<WatchGroup*> groups;
    std::size_t boundaries = 0;  // how many ranges begin or end here
  };
  using Segments = std::map<std::string, Segment, std::less<>>;
  Segments::iterator add_boundary(const std::string& at);
  void remove_boundary(const std::string& at);

  Segments segments_;  // by their first key
  std::map<std::pair<std::string, std::string>, std::unique_ptr<WatchGroup>> groups_;
};

// A watch that starts in the past first reads the history (it lags); from the moment it has caught
// up, changes are pushed to it. Lives as long as the store or the longest watch.
class WatchDispatcher : public std::enable_shared_from_this<WatchDispatcher> {
 public:
  WatchDispatcher(Executor executor, const History& history, Pager& pager)
      : executor_(executor), history_(&history), pager_(&pager) {}

  // `revision` is the newest published revision. With `wait` the history does not reach back far
  // enough yet: the watch gets nothing until history_loaded().
  std::unique_ptr<Watch> add(WatchOptions options, Revision revision, bool wait);
  // Every change after `start` is in the history, and nothing older will come: watches that wait
  // for more end with expired.
  void history_loaded(Revision start);

  void publish(const Change& change);
  // Call after publishing a batch up to `revision`. Wakes the watches that have events.
  void end_batch(Revision revision);
  // The history is about to drop `change`: lagging watches get it first.
  void before_drop(const Change& change);
  // Ends every watch with `error`, because the history that they read was replaced.
  void end_all(const Error& error);
  // The same, permanently. The history and the pager may then be destroyed.
  void close(const Error& error);

  std::size_t size() const noexcept { return watchers_; }
  std::uint64_t events() const noexcept { return events_; }
  std::uint64_t expired() const noexcept { return expired_; }

  // For the Watch handles.
  Result<std::vector<Event>> take(Watcher& watcher);
  Revision progress(const Watcher& watcher) const;
  void remove(Watcher& watcher);

 private:
  struct AttributeHash {
    std::size_t operator()(const std::pair<std::string, std::string>& a) const noexcept {
      return std::hash<std::string>()(a.first) * 31 + std::hash<std::string>()(a.second);
    }
  };

  static bool matches(const Watcher& watcher, const Change& change);
  void offer(Watcher& watcher, const Change& change);
  void offer_attributes(const Change& change, const Attributes& attributes);
  void fail(Watcher& watcher, Error error);
  void finish(Watcher& watcher, Error error);
  void catch_up(Watcher& watcher);
  void register_watcher(Watcher& watcher);  // registers it according to its options
  void join(Watcher& watcher, WatchGroup& group, Watcher::Registration registration);
  void leave(Watcher& watcher);

  Executor executor_;
  const History* history_;
  Pager* pager_;
  Revision revision_ = 0;
  std::size_t watchers_ = 0;
  std::uint64_t events_ = 0;
  std::uint64_t expired_ = 0;
  RangeTable ranges_;
  std::unordered_map<std::string, WatchGroup> by_key_;
  std::unordered_map<std::pair<std::string, std::string>, WatchGroup, AttributeHash> by_attribute_;
  WatchGroup lagging_;
  std::vector<Watcher*> to_wake_;
  std::vector<Watcher*> failed_;
};

}  // namespace skiff::store
