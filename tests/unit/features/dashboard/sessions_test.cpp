#include "sessions.hpp"

#include <catch2/catch_test_macros.hpp>

namespace sessions_test {

using namespace skiff;

TEST_CASE("a login link works once and expires") {
  asio::io_context io;
  VirtualClock clock;
  SeededRandom random(7);
  const Env env{io.get_executor(), &clock, &random, nullptr, nullptr};
  dashboard::Sessions sessions(env, 10min);

  const std::string key = sessions.new_key();
  CHECK(key.size() == 64);
  CHECK_FALSE(sessions.is_valid(key));
  CHECK_FALSE(sessions.begin("").has_value());
  const auto token = sessions.begin(key);
  REQUIRE(token.has_value());
  CHECK(sessions.is_valid(*token));
  CHECK_FALSE(sessions.begin(key).has_value());
  CHECK_FALSE(sessions.is_valid(""));

  const std::string late = sessions.new_key();
  const std::string other = sessions.new_key();
  CHECK(sessions.begin(other).has_value());
  clock.run_for(io, 10min);
  CHECK_FALSE(sessions.begin(late).has_value());
  CHECK(sessions.is_valid(*token));
}

}  // namespace sessions_test
