// Repeats a step of a server's start for a limited time, and logs why.
#pragma once

#include "skiff/lib/base/backoff.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::membership {

class StartupRetry {
 public:
  // `step` completes "failed to". `limit` counts from the first failure; the default exceeds the
  // longest Raft election.
  StartupRetry(Clock& clock, std::string step, Duration limit = 3min)
      : clock_(clock), step_(std::move(step)), limit_(limit) {}

  // Waits for the next attempt, or fails with `error` once the limit has passed.
  Task<Result<void>> wait(Error error);
  // The same for an error of `store`, but fails at once unless that error is temporary. A write
  // may have succeeded nevertheless.
  Task<Result<void>> wait_for_store(const store::Store* store, Error error);

 private:
  Clock& clock_;
  std::string step_;
  Duration limit_;
  Backoff backoff_{100ms, 500ms};
  std::optional<TimePoint> deadline_;
  std::string logged_;
};

}  // namespace skiff::membership
