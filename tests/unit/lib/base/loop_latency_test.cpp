#include "skiff/lib/base/loop_latency.hpp"

#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <catch2/catch_test_macros.hpp>
#include <thread>

namespace loop_latency_test {

using namespace skiff;

TEST_CASE("the longest event loop iteration is measured") {
  CHECK(LoopLatency::longest() == Duration{});
  asio::io_context loop(1);
  metrics::Registry registry;
  {
    const LoopLatency turns(registry);
    asio::post(loop, [] { std::this_thread::sleep_for(20ms); });
    // The loop polls again after each iteration, even if no work is left.
    asio::steady_timer timer(loop, 1ms);
    timer.async_wait([](boost::system::error_code) {});
    loop.run();
    CHECK(LoopLatency::longest() >= 20ms);
    const std::string text = registry.render();
    CHECK(text.find("skiff_loop_longest_turn_seconds 0\n") == std::string::npos);
    CHECK(text.find("skiff_loop_turn_seconds_count 0\n") == std::string::npos);
  }
  CHECK(LoopLatency::longest() == Duration{});
}

}  // namespace loop_latency_test
