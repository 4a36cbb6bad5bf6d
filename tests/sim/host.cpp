#include "host.hpp"

namespace skiff::sim {
namespace {

// Longer than any run, so the timer never fires.
constexpr Duration kForever = std::chrono::hours(10'000);

Error dead_error() { return {Code::unavailable, "the process was killed"}; }

}  // namespace

HostClock::HostClock(World& world)
    : world_(world), anchor_world_(world.clock.now()), resumed_(world.executor()) {}

TimePoint HostClock::now() const noexcept {
  const auto passed = static_cast<double>((world_.clock.now() - anchor_world_).count());
  return anchor_local_ + Duration(static_cast<Duration::rep>(passed * rate_));
}

WallTime HostClock::wall() const noexcept {
  return world_.clock.wall() + std::chrono::duration_cast<std::chrono::microseconds>(wall_skew_);
}

Task<void> HostClock::sleep_until(TimePoint when) {
  bool slept = false;
  for (;;) {
    const TimePoint local = now();
    if (slept && local >= when) co_return;
    Duration left = when > local ? (when - local > kForever ? kForever : when - local) : Duration{};
    left = Duration(static_cast<Duration::rep>(static_cast<double>(left.count()) / rate_) + 1);
    co_await world_.clock.sleep_until(world_.clock.now() + left);
    while (paused_) co_await resumed_.wait();
    slept = true;
  }
}

void HostClock::set_rate(double rate) {
  anchor_local_ = now();
  anchor_world_ = world_.clock.now();
  rate_ = rate;
}

void HostClock::resume() {
  paused_ = false;
  resumed_.notify_all();
}

Task<Result<void>> Disk::write(LivenessPtr liveness, bool sync) {
  if (!liveness->alive) co_return dead_error();
  const bool fails = rng_.chance(behavior.error);
  const Duration time =
      sync ? rng_.between(behavior.min_latency, behavior.max_latency) : behavior.min_latency / 4;
  co_await clock_.sleep_for(time);
  if (!liveness->alive) co_return dead_error();
  if (behavior.full) {
    world_.count(Count::disk_full);
    co_return Error{Code::unavailable, "no space left on the device"};
  }
  if (fails) {
    world_.count(Count::disk_errors);
    co_return Error{Code::unavailable, "input/output error"};
  }
  co_return Result<void>();
}

Task<Result<void>> Disk::read(LivenessPtr liveness) {
  if (!liveness->alive) co_return dead_error();
  const bool fails = rng_.chance(behavior.read_error);
  co_await clock_.sleep_for(rng_.between(behavior.min_latency, behavior.max_latency));
  if (!liveness->alive) co_return dead_error();
  if (fails) {
    world_.count(Count::disk_errors);
    co_return Error{Code::unavailable, "input/output error"};
  }
  co_return Result<void>();
}

}  // namespace skiff::sim
