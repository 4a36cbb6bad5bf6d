// Like Mutex, with one mutex for each key. It uses memory only for the keys that are held.
#pragma once

#include <algorithm>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "skiff/lib/base/task.hpp"

namespace skiff {

class KeyedMutex {
  struct Unlock {
    void operator()(KeyedMutex* mutex) const noexcept {
      for (const std::string& key : keys) {
        const auto entry = mutex->held_.extract(key);
        if (entry && entry.mapped()) entry.mapped()->notify_all();
      }
    }
    std::vector<std::string> keys;
  };

 public:
  // Holds its keys until it is destroyed or reset. The mutex must outlive it.
  using Lock = std::unique_ptr<KeyedMutex, Unlock>;

  explicit KeyedMutex(Executor executor) : executor_(std::move(executor)) {}
  KeyedMutex(const KeyedMutex&) = delete;
  KeyedMutex& operator=(const KeyedMutex&) = delete;

  // Throws operation_aborted, holding no key, if the task is cancelled.
  [[nodiscard]] Task<Lock> lock(const std::string& key) { return lock_all({key}); }
  // Takes the keys in sorted order, so that callers with overlapping keys cannot deadlock.
  [[nodiscard]] Task<Lock> lock_all(std::vector<std::string> keys) {
    std::sort(keys.begin(), keys.end());
    keys.erase(std::unique(keys.begin(), keys.end()), keys.end());
    Lock taken(this);
    taken.get_deleter().keys.reserve(keys.size());
    for (std::string& key : keys) {
      while (true) {
        const auto [at, inserted] = held_.try_emplace(key);
        if (inserted) break;
        if (!at->second) at->second = std::make_shared<Signal>(executor_);
        const std::shared_ptr<Signal> unlocked = at->second;  // Unlock erases the entry
        co_await unlocked->wait();
      }
      taken.get_deleter().keys.push_back(std::move(key));
    }
    co_return taken;
  }

 private:
  Executor executor_;
  std::unordered_map<std::string, std::shared_ptr<Signal>> held_;  // null until a task waits
};

}  // namespace skiff
