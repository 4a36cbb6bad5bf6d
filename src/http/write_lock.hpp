// A lock that serializes the writers of one connection.
#pragma once

#include "skiff/base/task.hpp"

namespace skiff::http {

class WriteLock {
 public:
  explicit WriteLock(Executor executor) : free_(std::move(executor)) {}

  // Holds the lock until destroyed.
  class Guard {
   public:
    explicit Guard(WriteLock* owner) noexcept : owner_(owner) {}
    Guard(Guard&& other) noexcept : owner_(std::exchange(other.owner_, nullptr)) {}
    Guard& operator=(Guard&&) = delete;
    ~Guard() {
      if (owner_ == nullptr) return;
      owner_->taken_ = false;
      owner_->free_.notify_all();
    }

   private:
    WriteLock* owner_;
  };
  Task<Guard> wait() {
    while (taken_) co_await free_.wait();
    taken_ = true;
    co_return Guard(this);
  }

 private:
  bool taken_ = false;
  Signal free_;
};

}  // namespace skiff::http
