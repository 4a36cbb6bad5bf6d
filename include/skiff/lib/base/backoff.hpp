// Exponential back-off: `co_await env.clock->sleep_for(backoff.next());`.
#pragma once

#include <algorithm>
#include <cstdint>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/random.hpp"

namespace skiff {

class Backoff {
 public:
  // Delays start at `initial` and double up to `limit`.
  constexpr Backoff(Duration initial, Duration limit) noexcept : initial_(initial), limit_(limit) {}

  // The delay after this many consecutive failures; `initial` for one or fewer. For callers that
  // keep the count themselves.
  constexpr Duration after(std::int64_t failures) const noexcept {
    Duration delay = initial_;
    for (; failures > 1 && delay > Duration::zero() && delay < limit_; --failures) delay *= 2;
    return std::min(delay, limit_);
  }

  // Counts a failure and returns its delay.
  constexpr Duration next() noexcept { return after(++failures_); }
  // Like next(), with jitter: between that delay and twice it, but at most `limit`.
  Duration next(Random& random) {
    const Duration delay = next();
    const auto jitter = random.below(static_cast<std::uint64_t>(delay.count()) + 1);
    return std::min(delay + Duration(static_cast<Duration::rep>(jitter)), limit_);
  }
  constexpr void reset() noexcept { failures_ = 0; }
  constexpr std::int64_t failures() const noexcept { return failures_; }

 private:
  Duration initial_;
  Duration limit_;
  std::int64_t failures_ = 0;
};

}  // namespace skiff
