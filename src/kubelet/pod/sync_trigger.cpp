#include "pod/sync_trigger.hpp"

namespace skiff::kubelet {

void SyncTrigger::request() {
  requested_ = true;
  changed_.notify_all();
}

Task<void> SyncTrigger::wait_requested() {
  while (!requested_) co_await changed_.wait();
}

Task<void> SyncTrigger::wait(TimePoint deadline) {
  constexpr Duration kInterval = 100ms;
  constexpr int kBurst = 100;
  if (deadline <= last_start_) deadline = clock_->now() + 1s;
  if (requested_) {
    co_await yield();
  } else if (deadline == TimePoint::max()) {
    co_await wait_requested();
  } else {
    co_await race(wait_requested(), clock_->sleep_until(deadline));
  }
  next_slot_ = std::max(next_slot_, clock_->now() - kBurst * kInterval) + kInterval;
  if (next_slot_ > clock_->now()) co_await clock_->sleep_until(next_slot_);
  requested_ = false;
  last_start_ = clock_->now();
}

}  // namespace skiff::kubelet
