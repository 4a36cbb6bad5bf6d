// A lazily refreshed cache of a key range in the store (roles, webhooks, policies). Each access
// polls a watch for changes; there is no background task.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "skiff/storage/store/store.hpp"

namespace skiff::apiserver {

class StoreMirror {
 public:
  // Everything whose key begins with `prefix`. The store must outlive this.
  StoreMirror(store::Store& store, std::string_view prefix)
      : store_(store), range_(store::Range::prefix(std::string(prefix))) {}

  // Calls `apply(item, erased)` for each change. If changes were missed, calls `clear()` and then
  // `apply` for every item.
  template <class Clear, class Apply>
  void catch_up(Clear&& clear, Apply&& apply) {
    if (watch_) {
      if (const auto events = watch_->poll()) {
        for (const store::Event& e : *events) apply(*e.item, e.type == store::Event::Type::erase);
        return;
      }
    }
    clear();
    const auto page = store_.range(range_);
    if (!page) return;
    for (const store::ItemPtr& item : page->items) apply(*item, false);
    store::WatchOptions options;
    options.range = range_;
    options.after = page->revision;
    auto watch = store_.watch(std::move(options));
    watch_ = watch ? std::move(*watch) : nullptr;
  }

 private:
  store::Store& store_;
  store::Range range_;
  std::unique_ptr<store::Watch> watch_;
};

}  // namespace skiff::apiserver
