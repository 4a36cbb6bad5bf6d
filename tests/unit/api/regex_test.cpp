#include "skiff/api/regex.hpp"

#include <catch2/catch_test_macros.hpp>

namespace skiff::api::regex_test {
namespace {

std::string repeated_pattern(std::string_view part, int count) {
  std::string out;
  for (int i = 0; i < count; ++i) out += part;
  return out;
}

TEST_CASE("ordinary patterns are cheap, and repetitions and Unicode classes are not") {
  const auto cost = [](std::string_view pattern) { return Regex(pattern, RegexUse::route).cost(); };
  CHECK(cost("/api(/|$)(.*)") < 200);
  CHECK(cost("/[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}") < 500);
  CHECK(cost(".{1,1000}") > 20'000);
  CHECK(cost("(a{30}){30}") > 2000);
  CHECK(cost(R"(\pL{40})") > 100'000);
  CHECK(cost(R"(\pL{1000})") > 100'000);  // although it is invalid
  CHECK(min_regex_cost(R"(\PL\pN)") > 6000);
  CHECK(min_regex_cost(R"((?i)[a-\x{10FFFF}])") > 3000);
}

TEST_CASE("patterns that RE2 compiles in quadratic time are invalid") {
  for (const std::string& pattern :
       {repeated_pattern("a?", 15'000), repeated_pattern("a{0,1000}", 30),
        "[" + repeated_pattern("[:", 15'000) + "a]"}) {
    CHECK(Regex(pattern, RegexUse::schema).error().find("too large") != std::string::npos);
  }
  CHECK(Regex(R"(^[\pL\pN]{1,256}$)", RegexUse::schema).partial_match("Größe"));
  CHECK_FALSE(check_regex(R"(^[\pL\pN]{1,256}$)", RegexUse::route).valid);
}

TEST_CASE("an error names only what the pattern has") {
  const auto error = [](std::string_view text) { return Regex(text, RegexUse::schema).error(); };
  CHECK(error(R"(^\C+$)") == R"(error parsing regexp: invalid \C, group name or repeat count)");
  CHECK(error(R"(^\y+$)") == R"(error parsing regexp: invalid escape sequence: \y)");
}

TEST_CASE("a cached pattern costs nothing, and its use selects the syntax") {
  std::size_t first = 0, second = 0;
  CHECK(Regex::cached("^cached.$", RegexUse::route, &first)->partial_match("cached\n"));
  CHECK_FALSE(Regex::cached("^cached.$", RegexUse::route, &second)->partial_match("cached\xff"));
  CHECK((first > 0 && second == 0));
  CHECK(Regex::cached("^cached.$", RegexUse::byte_route)->partial_match("cached\xff"));
  CHECK_FALSE(Regex::cached("^cached.$", RegexUse::schema)->partial_match("cached\n"));
}

}  // namespace
}  // namespace skiff::api::regex_test
