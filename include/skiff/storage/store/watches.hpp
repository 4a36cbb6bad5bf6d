// Watches for components of the server that follow the store for as long as they exist. A plain
// Watch ends when its reader falls behind or a Raft snapshot replaces the state; these resume. The
// store must outlive them. Use only on the event loop.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "skiff/lib/base/activity.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::store {

// Keeps a cache of a key range current. Each access polls for changes; there is no task.
class Mirror {
 public:
  // The items whose key begins with `prefix`, and that have `attribute` if it is set.
  Mirror(Store& store, std::string_view prefix,
         std::optional<std::pair<std::string, std::string>> attribute = std::nullopt)
      : store_(store),
        options_{.range = Range::prefix(std::string(prefix)), .attribute = std::move(attribute)} {}

  // Calls `apply(item, erased)` for each change. At first, and if changes were missed, calls
  // `clear()` and then `apply` for every item. Leaves out the items that are quarantined, because
  // loading them has crashed the process.
  template <class Clear, class Apply>
  void catch_up(Clear&& clear, Apply&& apply) {
    if (watch_) {
      if (const auto events = watch_->poll()) {
        for (const Event& e : *events) load(apply, *e.item, e.type == Event::Type::erase);
        return;
      }
    }
    clear();
    watch_.reset();
    const auto page = store_.range(options_.range);
    if (!page) return;
    for (const ItemPtr& item : page->items) {
      if (!options_.attribute || std::ranges::count(item->attributes, *options_.attribute) > 0)
        load(apply, *item, false);
    }
    options_.after = page->revision;
    if (auto watch = store_.watch(options_)) watch_ = std::move(*watch);
  }

 private:
  template <class Apply>
  void load(Apply& apply, const Item& item, bool erased) {
    const Activity activity = begin_load(item.key);
    if (!activity.quarantined()) apply(item, erased);
  }
  Activity begin_load(std::string_view key);

  Store& store_;
  std::string loading_;  // the resource of that activity
  WatchOptions options_;
  std::unique_ptr<Watch> watch_;
};

// Wakes one task when a key may have changed.
class KeyWatch {
 public:
  KeyWatch(Clock& clock, Store& store, std::string key)
      : clock_(clock), store_(store), range_(Range::key(std::move(key))) {
    open();
  }

  // Returns once the key may have changed since the construction or the previous return.
  Task<void> changed() {
    if (watch_ && co_await watch_->next()) co_return;
    watch_.reset();
    co_await clock_.sleep_for(200ms);  // a closed store ends every watch at once
    open();
  }

 private:
  void open() {
    if (auto watch = store_.watch({.range = range_})) watch_ = std::move(*watch);
  }

  Clock& clock_;
  Store& store_;
  Range range_;
  std::unique_ptr<Watch> watch_;
};

}  // namespace skiff::store
