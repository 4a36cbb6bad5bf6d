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
  constexpr int kMaxStaleDeadlines = 10;
  stale_deadlines_ = deadline <= last_start_ ? stale_deadlines_ + 1 : 0;
  if (stale_deadlines_ > 0) deadline = clock_->now() + 1s;
  if (stale_deadlines_ > kMaxStaleDeadlines) limit_cause_ = "its next sync time does not advance";
  if (requested_) {
    co_await yield();
  } else if (deadline == TimePoint::max()) {
    co_await wait_requested();
  } else {
    co_await race(wait_requested(), clock_->sleep_until(deadline));
  }
  next_slot_ = std::max(next_slot_, clock_->now() - kBurst * kInterval) + kInterval;
  if (next_slot_ > clock_->now()) {
    limit_cause_ = "it is synced continuously";
    co_await clock_->sleep_until(next_slot_);
  }
  requested_ = false;
  last_start_ = clock_->now();
}

const char* SyncTrigger::take_limit_cause() {
  const char* cause = std::exchange(limit_cause_, nullptr);
  if (cause == nullptr || clock_->now() < next_report_) return nullptr;
  next_report_ = clock_->now() + 1min;
  return cause;
}

}  // namespace skiff::kubelet
