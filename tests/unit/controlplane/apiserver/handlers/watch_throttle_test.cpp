#include "handlers/watch_throttle.hpp"

#include <catch2/catch_test_macros.hpp>
#include <vector>

namespace skiff::apiserver::watch_throttle_test {
namespace {

using std::chrono::milliseconds;

// Each of `watches` sends once at `now`. Returns the delay given to the last one.
Duration all_send(WatchThrottle& throttle, std::vector<std::uint32_t>& slices, TimePoint now) {
  Duration delay{};
  for (std::uint32_t& slice : slices) delay = throttle.sent(now, slice);
  return delay;
}

}  // namespace

TEST_CASE("watch batching grows with the number of watchers") {
  struct Row {
    std::size_t watches;
    Duration delay;
  };
  const Row rows[] = {{1, {}},
                      {49, {}},
                      {50, milliseconds(1)},
                      {1000, milliseconds(20)},
                      {5000, milliseconds(100)},
                      {100'000, milliseconds(100)}};
  for (const Row& row : rows) {
    INFO(row.watches);
    WatchThrottle throttle;
    std::vector<std::uint32_t> slices(row.watches);
    TimePoint now{std::chrono::seconds(5)};
    CHECK(all_send(throttle, slices, now) == row.delay);
    // A watch that sends again is counted once.
    CHECK(all_send(throttle, slices, now + milliseconds(30)) == row.delay);
  }
}

TEST_CASE("the watcher count used for batching decays") {
  WatchThrottle throttle;
  std::vector<std::uint32_t> many(1000);
  std::uint32_t one = 0;
  const TimePoint now{std::chrono::seconds(5)};
  CHECK(all_send(throttle, many, now) == milliseconds(20));
  CHECK(throttle.sent(now + milliseconds(110), one) == milliseconds(20));
  CHECK(throttle.sent(now + milliseconds(220), one) == Duration::zero());
  CHECK(all_send(throttle, many, now + milliseconds(430)) == milliseconds(20));
  CHECK(throttle.sent(now + std::chrono::hours(1), one) == Duration::zero());
}

}  // namespace skiff::apiserver::watch_throttle_test
