// Per-key write locks, so that each write is computed from the version it replaces. Unlike
// KeyedMutex, one call locks several keys.
#pragma once

#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "skiff/base/task.hpp"

namespace skiff::registry {

class KeyLocks {
 public:
  explicit KeyLocks(Executor executor) : executor_(std::move(executor)) {}
  KeyLocks(const KeyLocks&) = delete;
  KeyLocks& operator=(const KeyLocks&) = delete;

  // Keys held until this is destroyed.
  class Guard {
   public:
    Guard() = default;
    Guard(Guard&& other) noexcept
        : locks_(std::exchange(other.locks_, nullptr)), keys_(std::move(other.keys_)) {}
    Guard& operator=(Guard&& other) noexcept {
      release();
      locks_ = std::exchange(other.locks_, nullptr);
      keys_ = std::move(other.keys_);
      return *this;
    }
    ~Guard() { release(); }

   private:
    friend class KeyLocks;
    explicit Guard(KeyLocks& locks) : locks_(&locks) {}
    void release();
    KeyLocks* locks_ = nullptr;
    std::vector<std::string> keys_;
  };

  // Locks the distinct `keys` in sorted order, to avoid deadlock. Throws operation_aborted, holding
  // no locks, if the task is cancelled.
  Task<Guard> lock(std::vector<std::string> keys);

 private:
  // Null if there are no waiters.
  using Held = std::unordered_map<std::string, std::shared_ptr<Signal>>;
  void unlock(const std::string& key);
  Executor executor_;
  Held held_;
};

}  // namespace skiff::registry
