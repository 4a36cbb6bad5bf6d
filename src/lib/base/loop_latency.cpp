// Event loop latency metrics.
#include "skiff/lib/base/loop_latency.hpp"

#include <algorithm>

#include "skiff/lib/base/result.hpp"

namespace skiff {
namespace {

constexpr Duration kMinute = 1min;
thread_local LoopLatency* measured = nullptr;  // NOLINT: Asio's poll has no user data

TimePoint now() noexcept { return std::chrono::steady_clock::now(); }

}  // namespace

LoopLatency::LoopLatency(metrics::Registry& registry)
    : iterations_(registry.histogram("skiff_loop_turn_seconds",
                                     "Duration of event loop iterations in seconds.",
                                     {0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1, 3})),
      iteration_start_(now()),
      minute_(iteration_start_) {
  SKIFF_ENSURE(measured == nullptr, "the event loop is already instrumented");
  measured = this;
  metrics::Gauge& gauge =
      registry.gauge("skiff_loop_longest_turn_seconds",
                     "Longest event loop iteration of the last minute, in seconds.");
  registry.on_render(
      [&gauge] { gauge.set(std::chrono::duration<double>(LoopLatency::longest()).count()); });
}

LoopLatency::~LoopLatency() { measured = nullptr; }

Duration LoopLatency::longest() { return measured ? measured->longest_at(now()) : Duration{}; }

void LoopLatency::on_iteration_end() noexcept {
  if (measured == nullptr) return;
  const TimePoint at = now();
  measured->record(at, at - measured->iteration_start_);
}

void LoopLatency::on_iteration_begin() noexcept {
  if (measured != nullptr) measured->iteration_start_ = now();
}

void LoopLatency::record(TimePoint at, Duration iteration) noexcept {
  iterations_.observe(std::chrono::duration<double>(iteration).count());
  if (at - minute_ >= kMinute) {
    longest_ = {Duration{}, at - minute_ < 2 * kMinute ? longest_[0] : Duration{}};
    minute_ = at;
  }
  longest_[0] = std::max(longest_[0], iteration);
}

Duration LoopLatency::longest_at(TimePoint at) const noexcept {
  const Duration age = at - minute_;
  Duration out = at - iteration_start_;  // the current iteration
  if (age < 2 * kMinute) out = std::max(out, longest_[0]);
  if (age < kMinute) out = std::max(out, longest_[1]);
  return out;
}

}  // namespace skiff
