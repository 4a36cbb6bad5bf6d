#include "hang_detector.hpp"

#include <unistd.h>

#include <catch2/catch_test_macros.hpp>

#include "messages.hpp"

namespace skiff::serving::hang_detector_test {
namespace {

// Returns how long a silent process is tolerated if it uses that share of a CPU.
Duration time_until_hung(HangDetector detector, bool is_idle, double cpu_share) {
  for (Duration time = kHeartbeatPeriod;; time += kHeartbeatPeriod) {
    const auto cpu_time = std::chrono::duration_cast<Duration>(1h + time * cpu_share);
    if (detector.is_hung([&] { return ProcessUsage{is_idle, cpu_time}; })) return time;
  }
}

HangDetector settled() {
  HangDetector detector;
  detector.message_received();
  detector.message_received();
  return detector;
}

}  // namespace

TEST_CASE("a silent process hangs if it sleeps or spins") {
  CHECK(time_until_hung(settled(), true, 0) == 6s);
  CHECK(time_until_hung(settled(), false, 1) == 10500ms);
}

TEST_CASE("a silent process gets a minute if it waits for a CPU or loads its configuration") {
  CHECK(time_until_hung(settled(), false, 0.01) > 1min);
  HangDetector configured = settled();
  configured.message_sent();
  configured.message_received();
  CHECK(time_until_hung(configured, false, 1) > 1min);
}

TEST_CASE("a process with heartbeats is not inspected") {
  HangDetector detector;
  int inspections = 0;
  for (int period = 0; period < 100; ++period) {
    if (period % 2 == 0) detector.message_received();
    CHECK_FALSE(detector.is_hung([&] { return ++inspections, ProcessUsage{true, 0s}; }));
  }
  CHECK(inspections == 0);
}

TEST_CASE("a running process is not idle, nor is one that cannot be seen") {
  CHECK_FALSE(read_usage(::getpid(), -1).is_idle);
  CHECK_FALSE(read_usage(0, -1).is_idle);
}

}  // namespace skiff::serving::hang_detector_test
