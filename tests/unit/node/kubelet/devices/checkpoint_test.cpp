#include "devices/checkpoint.hpp"

#include <catch2/catch_test_macros.hpp>
#include <fstream>

#include "support/fixture.hpp"

namespace checkpoint_test {

struct Entry {
  std::string name;
  void json_fields(skiff::api::JsonFields& f) { f("name", name); }
};

TEST_CASE("a malformed entry of a device checkpoint does not lose the others") {
  const skiff::test::Directory directory;
  const std::string path = directory.path + "/checkpoint";
  CHECK(skiff::kubelet::read_checkpoint_entries<Entry>(path, "entries").empty());
  std::ofstream(path) << R"({"entries": [{"name": "a"}, {"name": []}, {"name": "b"}]})";
  const auto entries = skiff::kubelet::read_checkpoint_entries<Entry>(path, "entries");
  REQUIRE(entries.size() == 2);
  CHECK(entries[0].name == "a");
  CHECK(entries[1].name == "b");
}

}  // namespace checkpoint_test
