// A map of bounded size that drops the least recently used entry. Not thread-safe.
#pragma once

#include <list>
#include <map>
#include <string>
#include <string_view>

#include "skiff/lib/base/lifetime.hpp"

namespace skiff {

template <class T>
class LruMap {
 public:
  explicit LruMap(std::size_t capacity) : capacity_(capacity) {}

  // Inserts T() if the key is absent. The reference is valid until the entry is dropped.
  T& operator[](std::string_view key) {
    if (T* found = find(key)) return *found;
    if (entries_.size() >= capacity_) pop_oldest();
    entries_.emplace_front(std::string(key), T());
    index_.emplace(entries_.front().first, entries_.begin());
    return entries_.front().second;
  }

  // Null if the key is absent. Otherwise marks the entry as used.
  T* find(std::string_view key) SKIFF_LIFETIMEBOUND {
    const auto found = index_.find(key);
    if (found == index_.end()) return nullptr;
    entries_.splice(entries_.begin(), entries_, found->second);
    return &found->second->second;
  }

  void erase(std::string_view key) {
    if (const auto node = index_.extract(key)) entries_.erase(node.mapped());
  }
  // Removes and returns the least recently used entry, for callers with a further bound such as
  // bytes. The map must not be empty.
  std::pair<std::string, T> pop_oldest() {
    index_.erase(entries_.back().first);
    auto oldest = std::move(entries_.back());
    entries_.pop_back();
    return oldest;
  }
  void clear() noexcept {
    index_.clear();
    entries_.clear();
  }

  bool empty() const noexcept { return entries_.empty(); }
  std::size_t size() const noexcept { return entries_.size(); }

  // Drops the entries for whose value `matches` returns true.
  template <class Predicate>
  void erase_if(Predicate matches) {
    for (auto at = entries_.begin(); at != entries_.end();) {
      if (!matches(at->second)) {
        ++at;
        continue;
      }
      index_.erase(at->first);
      at = entries_.erase(at);
    }
  }

 private:
  using Entries = std::list<std::pair<std::string, T>>;
  std::size_t capacity_;
  Entries entries_;  // the most recently used first
  std::map<std::string_view, typename Entries::iterator> index_;
};

}  // namespace skiff
