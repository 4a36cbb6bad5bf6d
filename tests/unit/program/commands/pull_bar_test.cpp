#include "pull_bar.hpp"

#include <catch2/catch_test_macros.hpp>

namespace pull_bar_test {

using skiff::commands::pull_bar;

TEST_CASE("pull progress is displayed") {
  CHECK(pull_bar({"web", 0, 0}) == "contacting the registry");
  const std::string half(20, '#');
  CHECK(pull_bar({"web", 1'500'000, 3'000'000}) ==
        "[" + half + std::string(20, ' ') + "] 1.5/3.0 MB");
  CHECK(pull_bar({"web", 9, 3}).starts_with("[" + half + half + "]"));
}

}  // namespace pull_bar_test
