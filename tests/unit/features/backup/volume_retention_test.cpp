#include "volume_retention.hpp"

#include <catch2/catch_test_macros.hpp>

namespace skiff::backup::volume_retention_test {

TEST_CASE("a damaged snapshot does not displace the last intact copy of a volume") {
  const std::vector<std::string> marks = {"has v 1", "has v 2", "has v 3", "lacks v 4"};
  const auto last_copies = [&](const char* damaged) {
    return last_volume_copies(marks, "4", 1, [&](const auto& name) { return name != damaged; });
  };
  CHECK(last_copies("") == std::set<std::string>{"3"});
  CHECK(last_copies("3") == std::set<std::string>{"2", "3"});
}

}  // namespace skiff::backup::volume_retention_test
