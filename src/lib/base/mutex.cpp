// A mutex for coroutines.
#include "skiff/lib/base/mutex.hpp"

namespace skiff {

void Mutex::Unlock::operator()(Mutex* mutex) const noexcept {
  mutex->locked_ = false;
  mutex->unlocked_.notify_all();
}

Task<Mutex::Lock> Mutex::lock() {
  while (locked_) co_await unlocked_.wait();
  co_return try_lock();
}

Mutex::Lock Mutex::try_lock() noexcept {
  return Lock(std::exchange(locked_, true) ? nullptr : this);
}

}  // namespace skiff
