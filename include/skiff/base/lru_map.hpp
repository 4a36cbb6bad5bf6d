// A map of bounded size that drops the least recently used entry. Not thread-safe.
#pragma once

#include <list>
#include <map>
#include <string>
#include <string_view>

namespace skiff {

template <class T>
class LruMap {
 public:
  explicit LruMap(std::size_t capacity) : capacity_(capacity) {}

  // Inserts T() if the key is absent. The reference is valid until the entry is dropped.
  T& operator[](std::string_view key) {
    if (const auto found = index_.find(key); found != index_.end()) {
      entries_.splice(entries_.begin(), entries_, found->second);
      return found->second->second;
    }
    if (entries_.size() >= capacity_) {
      index_.erase(entries_.back().first);
      entries_.pop_back();
    }
    entries_.emplace_front(std::string(key), T());
    index_.emplace(entries_.front().first, entries_.begin());
    return entries_.front().second;
  }

  bool empty() const noexcept { return entries_.empty(); }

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
