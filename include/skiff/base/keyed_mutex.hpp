// Like Mutex, with one mutex for each key. It uses memory only for the keys that are held.
#pragma once

#include <algorithm>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "skiff/base/task.hpp"

namespace skiff {

class KeyedMutex {
  struct Unlock {
    void operator()(KeyedMutex* mutex) const noexcept {
      for (const std::string& key : keys) mutex->held_.erase(key);
      mutex->unlocked_.notify_all();
    }
    std::vector<std::string> keys;
  };

 public:
  // Holds its keys until it is destroyed or reset. The mutex must outlive it.
  using Lock = std::unique_ptr<KeyedMutex, Unlock>;

  explicit KeyedMutex(Executor executor) : unlocked_(std::move(executor)) {}
  KeyedMutex(const KeyedMutex&) = delete;
  KeyedMutex& operator=(const KeyedMutex&) = delete;

  // Throws operation_aborted if the task is cancelled.
  [[nodiscard]] Task<Lock> lock(const std::string& key) { return lock_all({key}); }
  // Takes all keys at once, so that callers with overlapping keys cannot deadlock.
  [[nodiscard]] Task<Lock> lock_all(std::vector<std::string> keys) {
    while (holds_any(keys)) co_await unlocked_.wait();
    held_.insert(keys.begin(), keys.end());
    Unlock unlock{std::move(keys)};
    co_return Lock(this, std::move(unlock));
  }

 private:
  bool holds_any(const std::vector<std::string>& keys) const {
    return std::ranges::any_of(keys, [this](const auto& key) { return held_.contains(key); });
  }

  std::set<std::string> held_;
  Signal unlocked_;
};

}  // namespace skiff
