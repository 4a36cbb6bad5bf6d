// Mutual exclusion between the coroutines of one strand, for critical sections that suspend.
// Not thread-safe and not recursive.
#pragma once

#include <memory>

#include "skiff/lib/base/task.hpp"

namespace skiff {

class Mutex {
  struct Unlock {
    void operator()(Mutex* mutex) const noexcept;
  };

 public:
  // Holds the mutex until it is destroyed or reset. The mutex must outlive it.
  using Lock = std::unique_ptr<Mutex, Unlock>;

  explicit Mutex(Executor executor) : unlocked_(std::move(executor)) {}
  Mutex(const Mutex&) = delete;
  Mutex& operator=(const Mutex&) = delete;

  // `const auto lock = co_await mutex.lock();`. Waiters wake in order of arrival, but a task that
  // is already running may take the mutex first. Throws operation_aborted if the task is cancelled.
  [[nodiscard]] Task<Lock> lock();
  // Null if the mutex is held.
  [[nodiscard]] Lock try_lock() noexcept;
  bool locked() const noexcept { return locked_; }

 private:
  bool locked_ = false;
  Signal unlocked_;
};

}  // namespace skiff
