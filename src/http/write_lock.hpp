// A lock that serializes the writers of one connection.
#pragma once

#include "skiff/base/task.hpp"

namespace skiff::http {

class Turns {
 public:
  explicit Turns(Executor executor) : free_(std::move(executor)) {}

  // Holds the lock until destroyed.
  class Turn {
   public:
    explicit Turn(Turns* owner) noexcept : owner_(owner) {}
    Turn(Turn&& other) noexcept : owner_(std::exchange(other.owner_, nullptr)) {}
    Turn& operator=(Turn&&) = delete;
    ~Turn() {
      if (owner_ == nullptr) return;
      owner_->taken_ = false;
      owner_->free_.notify_all();
    }

   private:
    Turns* owner_;
  };
  Task<Turn> wait() {
    while (taken_) co_await free_.wait();
    taken_ = true;
    co_return Turn(this);
  }

 private:
  bool taken_ = false;
  Signal free_;
};

}  // namespace skiff::http
