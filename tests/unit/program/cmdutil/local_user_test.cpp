#include "skiff/program/cmdutil/local_user.hpp"

#include <catch2/catch_test_macros.hpp>

namespace local_user_test {

using skiff::cmdutil::find_user;

TEST_CASE("users are found by UID despite malformed entries") {
  const char* passwd =
      "root:x:0:0:root:/root:/bin/bash\n"
      "\n"
      "broken:x:1000\n"
      "ana:x:1000:1001:Ana, room 10:/home/ana:/bin/zsh\n"
      "last:x:10:10::/srv/last:";
  const auto ana = find_user(passwd, 1000);
  REQUIRE(ana.has_value());
  CHECK(ana->gid == 1001);
  CHECK(ana->home == "/home/ana");
  const auto last = find_user(passwd, 10);
  REQUIRE(last.has_value());
  CHECK(last->home == "/srv/last");
  CHECK_FALSE(find_user(passwd, 100).has_value());
  CHECK_FALSE(find_user("", 0).has_value());
}

}  // namespace local_user_test
