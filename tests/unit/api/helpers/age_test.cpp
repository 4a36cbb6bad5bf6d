#include "skiff/api/age.hpp"

#include <catch2/catch_test_macros.hpp>

namespace age_test {

using namespace skiff;
using namespace skiff::api;

TEST_CASE("durations are formatted as kubectl does") {
  const std::pair<std::int64_t, const char*> cases[] = {
      {-5, "<invalid>"},  {-1, "0s"},       {0, "0s"},           {119, "119s"},
      {120, "2m"},        {125, "2m5s"},    {599, "9m59s"},      {600, "10m"},
      {10799, "179m"},    {10800, "3h"},    {10860, "3h1m"},     {28800, "8h"},
      {172799, "47h"},    {172800, "2d"},   {176400, "2d1h"},    {691200, "8d"},
      {63071999, "729d"}, {63072000, "2y"}, {66528000, "2y40d"}, {252288000, "8y"}};
  for (const auto& [seconds, text] : cases) {
    INFO(seconds);
    CHECK(human_duration(std::chrono::seconds(seconds)) == text);
  }
  const WallTime now = *parse_time("2026-01-01T00:02:05Z");
  CHECK(age_of(Value("2026-01-01T00:00:00Z"), now) == "2m5s");
  CHECK(age_of(Value(), now) == "<unknown>");
}

}  // namespace age_test
