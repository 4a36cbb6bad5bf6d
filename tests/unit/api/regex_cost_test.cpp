#include "skiff/api/regex_cost.hpp"

#include <catch2/catch_test_macros.hpp>

namespace skiff::api {

TEST_CASE("ordinary patterns are cheap, and repetitions and Unicode classes are not") {
  CHECK(regex_cost("/api(/|$)(.*)") == 13);
  CHECK(regex_cost("/[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}") < 200);
  CHECK(regex_cost(".{1,1000}") > 1000);
  CHECK(regex_cost("(a{30}){30}") > 900);
  CHECK(regex_cost(R"(a{30}\Q\E{30})") > 900);
  CHECK(regex_cost(R"(\PL\pN)") > 6000);
  CHECK(regex_cost(R"((?i)[a-\x{10FFFF}])") > 3000);
}

}  // namespace skiff::api
